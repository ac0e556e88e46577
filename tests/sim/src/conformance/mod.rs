//! Compares the models of Redis with real servers.
//!
//! The problem: every simulated history rests on the behaviour of the Redis model, and a model can drift from
//! the real server without notice. The idea: run each script in `tests/conformance/*.txt` on both models in
//! virtual time, and on real servers in real time. All must produce the output that the file
//! contains. `PRIMACY_REWRITE=1` writes the output of the real servers into the files; review the change as a
//! diff.
//!
//! The scripts in `tests/conformance/commands` send commands as typed. The model of messages has none, and skips them.
//!
//! The scripts compare times by their bounds, replication ids by the order in which they first appear, and
//! offsets by their order.

#[cfg(test)]
mod model;
#[cfg(test)]
mod real;
mod script;
mod wired;

pub use wired::{Connection, Machines, PATIENCE};

use std::fs;
use std::path::{Path, PathBuf};

const ALL_FOLDERS: &[&str] = &["", "commands"];

/// One operation on a server.
#[derive(Clone, Copy, Debug)]
enum Order {
    /// `REPLICAOF NO ONE`. As in a promotion, a server without a backlog gets one first.
    Promote,
    /// `REPLICAOF` another server, or an address without a server.
    Follow(Option<usize>),
    MinReplicas(u64),
    /// `repl-timeout` in seconds.
    Patience(u64),
    /// `CLIENT PAUSE .. WRITE`, until `Unpause`.
    Pause,
    Unpause,
    /// Whether another server may replicate from this one.
    Admit(usize, bool),
    Save,
    Kill,
    Start,
    Freeze,
    Thaw,
    /// Attaches a replica that acknowledges offset 0, like a witness or a replica that is not a member.
    Attach,
    /// The attached replica stops acknowledging, or starts again.
    Silence(bool),
    Detach,
}

/// The result of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Written {
    Accepted,
    NoReplicas,
    ReadOnly,
    NoAnswer,
    NoConnection,
}

/// The state that a server reports.
#[derive(Clone, Debug)]
struct Look {
    primary: bool,
    /// The server that it follows, if that is one of the script's servers.
    follows: Option<usize>,
    linked: bool,
    history: String,
    before: Option<String>,
    offset: u64,
    /// The number of attached replicas that are online.
    replicas: u64,
}

/// Modelled or real servers that start fenced by their configuration file.
trait Servers {
    fn wait(&mut self, ms: u64);
    fn now_ms(&self) -> u64;
    fn order(&mut self, server: usize, order: Order);
    fn write(&mut self, server: usize, bytes: usize) -> Written;
    /// The result of a write that had no answer at first.
    fn answer(&mut self, server: usize) -> Written;
    /// The reply to a command on one line. All commands of a script to one server share a connection.
    fn send(&mut self, _server: usize, _words: &[&str]) -> Option<String> {
        None
    }
    /// None if the server does not answer.
    fn look(&mut self, server: usize) -> Option<Look>;
    /// The number of full and of partial resyncs so far.
    fn resyncs(&mut self) -> (u64, u64);
}

/// Panics unless servers that speak the Redis protocol produce the output of each script.
pub fn check<M: Machines>() {
    check_each(ALL_FOLDERS, |_, script| script::run(script, wired::Wired::<M>::start));
}

#[test]
fn the_model_of_messages_produces_the_output_of_each_script() {
    check_each(&[""], |_, script| script::run(script, model::Model::start));
}

#[test]
fn long_real_servers_produce_the_output_of_each_script() {
    if std::env::var_os("PRIMACY_REWRITE").is_some() {
        check_each(ALL_FOLDERS, |file, script| {
            fs::write(file, script::run(script, wired::Wired::<real::Real>::start)).unwrap();
            script.to_owned()
        });
    }
    check::<real::Real>();
}

/// `run` gets the file and the text of a script, and returns its output.
fn check_each(folders: &[&str], run: fn(&Path, &str) -> String) {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/conformance");
    let entries = folders.iter().flat_map(|name| fs::read_dir(folder.join(name)).unwrap());
    let mut files: Vec<PathBuf> =
        entries.map(|entry| entry.unwrap().path()).filter(|path| path.is_file()).collect();
    files.sort();
    assert!(files.len() >= 5, "the scripts are missing: {}", folder.display());
    let compare = move |file: PathBuf| {
        let expected = fs::read_to_string(&file).unwrap();
        let said = run(&file, &expected);
        (said != expected).then(|| format!("{}:\n{}", file.display(), difference(&expected, &said)))
    };
    let running: Vec<_> = files.into_iter().map(|file| std::thread::spawn(move || compare(file))).collect();
    let wrong: Vec<String> = running.into_iter().filter_map(|thread| thread.join().unwrap()).collect();
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

fn difference(expected: &str, found: &str) -> String {
    let marked = expected
        .lines()
        .zip(found.lines())
        .map(|(e, f)| if e == f { format!("    {f}") } else { format!("  ! {f}    (expected:{e})") });
    marked.collect::<Vec<_>>().join("\n")
}
