use super::dry_run::{self, DryRun};
use crate::exit::Failure;
use crate::screen::Screen;
use clap::Args;
use std::path::PathBuf;

/// Writes a man page for each command
#[derive(Debug, Args)]
#[command(after_long_help = "Examples:
  primacy man /usr/local/share/man/man1")]
pub(crate) struct ManArgs {
    /// Where the pages go
    #[arg(value_name = "DIR")]
    dir: PathBuf,

    #[command(flatten)]
    dry_run: DryRun,
}

pub(crate) fn run(args: &ManArgs, screen: Screen) -> Result<(), Failure> {
    let dir = args.dir.display();
    let unwritten = |error: std::io::Error| {
        Failure::failed(format!("{dir} cannot be written: {error}")).remedy("name another directory")
    };
    if args.dry_run.is_set {
        dry_run::check_creatable(&args.dir).map_err(unwritten)?;
        return dry_run::show(vec![format!("would write a page for each command into {dir}")], screen);
    }
    std::fs::create_dir_all(&args.dir)
        .and_then(|()| clap_mangen::generate_to(crate::command(), &args.dir))
        .map_err(unwritten)
}
