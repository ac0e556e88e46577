//! Recognizes the few replies of Redis that matter to a gate, which otherwise knows nothing of the protocol.
//!
//! A value may contain any text, and a read may end anywhere. So a scanner follows the frames of each connection, and
//! skips values by their lengths. It finds nothing more once the bytes are no RESP, as after `SYNC`.

use primacy_relay::{Findings, ReplyScanner};
use primacy_resp::Scanner;

/// Errors of a server that is fenced, or has just become a replica. The client must ask the next primary.
const REFUSALS: [&[u8]; 4] = [b"-NOREPLICAS ", b"-READONLY ", b"-UNBLOCKED ", b"-EXECABORT "];

/// Whether these replies say nothing of the data: each is the error of a server that is busy with a script,
/// or the line by which `MONITOR` shows a `ROLE`. Before it releases a reply, the gate asks the server for
/// its role. So each such `MONITOR` line would cause another question, and that another line.
pub(super) fn says_nothing_of_data(said: &[u8]) -> bool {
    let may_be = matches!(said, [b'-', b'B', ..] | [b'+', b'0'..=b'9', ..]);
    may_be
        && said
            .strip_suffix(b"\r\n")
            .is_some_and(|lines| lines.split(|byte| *byte == b'\n').all(is_idle_line))
}

fn is_idle_line(line: &[u8]) -> bool {
    let line = line.strip_suffix(b"\r").unwrap_or(line);
    line.starts_with(b"-BUSY ") || (line.starts_with(b"+") && line.ends_with(b"] \"ROLE\""))
}

/// The scanner for a new connection.
pub(super) fn scanner() -> Box<dyn ReplyScanner> {
    Box::new(Frames::default())
}

/// Where in its replies a connection is.
#[derive(Default)]
struct Frames(Scanner);

impl ReplyScanner for Frames {
    fn scan(&mut self, said: &[u8]) -> Findings {
        let (mut found, mut at) = (Findings::default(), 0);
        // Only whole replies count: an error inside one belongs to a transaction or a script that has run.
        while let Ok(Some(length)) = self.0.scan(&said[at..], |line| note(&mut found, line, at)) {
            at += length;
        }
        found
    }
}

fn note(found: &mut Findings, line: &[u8], at: usize) {
    if line.starts_with(b"-") {
        found.refusal = found.refusal.or(REFUSALS.iter().any(|r| line.starts_with(r)).then_some(at));
        found.redirect = found.redirect.or(is_redirect(line).then_some(at));
    }
}

/// `-REDIRECT HOST:PORT`: a replica of Valkey names its primary to a client that has sent `CLIENT CAPA redirect`.
fn is_redirect(line: &[u8]) -> bool {
    let address = line.strip_prefix(b"-REDIRECT ").and_then(|address| str::from_utf8(address).ok());
    let address = address.and_then(|address| address.rsplit_once(':'));
    address.is_some_and(|(host, port)| !host.contains(' ') && port.parse::<u16>().is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn busy_errors_and_monitored_role_commands_say_nothing_of_data() {
        let busy =
            "-BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.\r\n";
        let role = "+1766448000.123456 [0 127.0.0.1:40132] \"ROLE\"\r\n";
        for said in [busy, role, &busy.repeat(3), &role.repeat(3)] {
            assert!(says_nothing_of_data(said.as_bytes()), "{said:?}");
        }
        let set = "+1766448000.123456 [0 127.0.0.1:40132] \"SET\" \"a\" \"b\"\r\n";
        let others =
            ["", "+OK\r\n", "-BUSYGROUP exists\r\n", "-BUSYKEY exists\r\n", "$-1\r\n", set, "-BUSY cut o"];
        for said in
            others.map(str::to_owned).into_iter().chain([format!("{role}{set}"), format!("{busy}+OK\r\n")])
        {
            assert!(!says_nothing_of_data(said.as_bytes()), "{said:?}");
        }
    }

    const REDIRECT: &str = "-REDIRECT 10.0.0.2:6379\r\n";
    const REFUSAL: &str = "-NOREPLICAS Not enough good replicas to write.\r\n";

    /// Replies of every kind that contain both errors, and are neither.
    fn harmless() -> String {
        let value = format!("{REDIRECT}{REFUSAL}");
        let length = value.len();
        format!(
            "+OK\r\n:1\r\n$-1\r\n*-1\r\n*0\r\n$0\r\n\r\n_\r\n${length}\r\n{value}\r\n*2\r\n*1\r\n{REDIRECT}{REFUSAL}\
             %1\r\n+a\r\n{REDIRECT}|1\r\n+a\r\n#t\r\n{REDIRECT}>2\r\n,1.5\r\n={length}\r\n{value}\r\n\
             +{REDIRECT}-REDIRECT to the login page\r\n-ERR {}\r\n",
            "x".repeat(2 * Scanner::LINE_BYTES_MAX)
        )
    }

    #[test]
    fn errors_are_found_behind_other_replies_and_never_inside_them() {
        let (before, said) = (harmless().len(), harmless() + REFUSAL + REDIRECT + REFUSAL);
        let found = Findings { refusal: Some(before), redirect: Some(before + REFUSAL.len()) };
        assert_eq!(scanner().scan(said.as_bytes()), found);
    }

    #[test]
    fn no_whole_redirect_passes_wherever_the_reads_end() {
        let (before, said) = (harmless().len(), harmless() + REDIRECT);
        for size in 1..said.len() {
            let mut scanner = scanner();
            let mut reads = said.as_bytes().chunks(size).enumerate();
            let passed = reads.find_map(|(n, read)| {
                let found = scanner.scan(read);
                assert_eq!(found.refusal, None);
                Some(n * size + found.redirect?)
            });
            assert!(passed.is_some_and(|at| (before..said.len() - 1).contains(&at)), "{size}: {passed:?}");
        }
    }

    #[test]
    fn nothing_is_found_behind_bytes_that_are_no_resp() {
        for begin in ["\x16\x03\x03\r\n", "$EOF:abc\r\n", "$3\r\nabc*1\r\n", "\n\n$1\r\n"] {
            assert_eq!(
                scanner().scan(format!("{begin}{REDIRECT}").as_bytes()),
                Findings::default(),
                "{begin:?}"
            );
        }
    }
}
