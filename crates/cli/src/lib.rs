//! The one binary, `primacy`: `serve`, `demo` and the operator's commands.
//!
//! The problem: an operator in trouble needs the answer first and the remedy next to it, and a script must
//! tell the outcomes apart. The idea: each command is one file under `command`. It asks the cluster through
//! the SDK and turns the answer into a report of `show`. A report is printed as a table or as JSON, from the
//! same fields. Each failure is an `exit::Failure`: it says what failed, why and what to do, and has the exit
//! code.
//!
//! This crate must not decide anything. The leader checks and acts; the command line asks and shows.

// expect-test writes its findings in this form.
#![cfg_attr(test, allow(clippy::needless_raw_string_hashes))]

mod args;
mod command;
mod demo;
mod exit;
mod logging;
mod show;

use clap::{CommandFactory, FromArgMatches};
use primacy_show::screen;
use std::ffi::OsString;
use std::io::Write;
use std::process::ExitCode;

/// Runs one command line and returns the exit code of the process. Usage errors and `--help` do not return.
pub fn run<I, T>(words: I) -> ExitCode
where
    I: IntoIterator<Item = T>,
    T: Into<OsString> + Clone,
{
    let cli = match args::Cli::from_arg_matches(&command().get_matches_from(words)) {
        Ok(cli) => cli,
        Err(error) => error.exit(),
    };
    match command::run(cli) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            // If standard error is closed, the failure cannot be shown.
            let _ = write!(std::io::stderr(), "{failure}");
            ExitCode::from(failure.exit.code())
        }
    }
}

/// The definition of the command line, for completions and for programs that print a manual.
pub fn command() -> clap::Command {
    args::Cli::command().override_help(command::help::OVERVIEW)
}
