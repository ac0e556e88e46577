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

/// The position of the first error by which a server that is being replaced refuses a request. A value may contain
/// such a line, so values are skipped by their lengths. Bytes that do not begin with a reply have no refusal: they
/// may be the rest of a value.
pub(super) fn refusal_at(said: &[u8]) -> Option<usize> {
    let mut at = 0;
    loop {
        let rest = said.get(at..)?;
        if REFUSALS.iter().any(|refusal| rest.starts_with(refusal)) {
            return Some(at);
        }
        let line = &rest[..rest.windows(2).position(|pair| pair == b"\r\n")?];
        at += line.len() + 2;
        match line.split_first()? {
            (b'$', b"-1") => {}
            (b'$' | b'=' | b'!', length) => {
                at = at.checked_add(str::from_utf8(length).ok()?.parse::<usize>().ok()?)?.checked_add(2)?;
            }
            (kind, _) if b"+-:*%~>|_#,(".contains(kind) => {}
            _ => return None,
        }
    }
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

    #[test]
    fn a_value_that_looks_like_a_refusal_is_none() {
        let value = "-READONLY job\r\n-EXECABORT job";
        let popped = format!("*2\r\n$4\r\njobs\r\n${}\r\n{value}\r\n$-1\r\n", value.len());
        assert_eq!(refusal_at(popped.as_bytes()), None);
        assert_eq!(refusal_at(format!("{popped}-READONLY no\r\n").as_bytes()), Some(popped.len()));
        assert_eq!(refusal_at(&popped.as_bytes()[..30]), None);
        assert_eq!(refusal_at(b"rest of a value\r\n-READONLY job\r\n"), None);
    }
}
