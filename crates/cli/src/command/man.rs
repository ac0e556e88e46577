use crate::exit::Failure;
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
}

pub(crate) fn run(args: &ManArgs) -> Result<(), Failure> {
    let written = std::fs::create_dir_all(&args.dir)
        .and_then(|()| clap_mangen::generate_to(crate::command(), &args.dir));
    written.map_err(|error| {
        Failure::failed(format!("{} cannot be written: {error}", args.dir.display()))
            .remedy("name another directory")
    })
}
