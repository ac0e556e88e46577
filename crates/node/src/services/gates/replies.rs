//! Recognizes the few replies of Redis that matter to a gate, which otherwise knows nothing of the protocol.
//!
//! Only replies at the beginning of a read are recognized: a gate does not parse the stream, so it does not
//! know where later replies begin.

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

/// The position of the first error by which a server that is being replaced refuses a request.
pub(super) fn refusal_at(said: &[u8]) -> Option<usize> {
    let lines = said.split_inclusive(|byte| *byte == b'\n');
    let refuses = |line: &[u8]| REFUSALS.iter().any(|refusal| line.starts_with(refusal));
    let mut at = 0;
    for line in lines {
        if refuses(line) {
            return Some(at);
        }
        at += line.len();
    }
    None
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

    #[test]
    fn a_refusal_behind_other_replies_is_found() {
        let refused = "-NOREPLICAS Not enough good replicas to write.\r\n";
        assert_eq!(refusal_at(refused.as_bytes()), Some(0));
        assert_eq!(refusal_at(format!("+OK\r\n:1\r\n{refused}").as_bytes()), Some(9));
        assert_eq!(refusal_at(b"-UNBLOCKED force unblock\r\n"), Some(0));
        assert_eq!(refusal_at(b"+OK\r\n-ERR unknown command\r\n"), None);
    }
}
