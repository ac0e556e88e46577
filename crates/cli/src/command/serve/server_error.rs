//! Shows why the server on this host does not start. Its supervisor keeps its last lines in `node.server_error_file`.

use primacy_config::NodeConfig;
use std::time::Duration;
use tokio::io::AsyncReadExt;

const READ_EVERY: Duration = Duration::from_secs(1);
const READ_BYTES_MAX: u64 = 2_048;
/// After these words Redis quotes a line of its configuration, or a part of one. That may be a password.
const BEFORE_QUOTES: [&str; 3] = [">>>", "user declaration", "ACL SETUSER modifier"];

/// Runs until it is dropped.
pub(super) async fn follow(config: &NodeConfig, note: impl Fn(Option<String>)) {
    let Some(path) = &config.node.server_error_file else { return };
    loop {
        let mut bytes = Vec::new();
        // The file exists only after a start that has failed.
        if let Ok(file) = tokio::fs::File::open(path).await {
            let _ = file.take(READ_BYTES_MAX).read_to_end(&mut bytes).await;
        }
        note(error_in(&String::from_utf8_lossy(&bytes)));
        tokio::time::sleep(READ_EVERY).await;
    }
}

/// The lines of a log in one line, without their times, the notices and the values of settings.
fn error_in(log: &str) -> Option<String> {
    let lines = log.lines().filter_map(|line| match line.splitn(7, ' ').collect::<Vec<_>>()[..] {
        [process, _, _, _, time, level, text] if process.contains(':') && time.contains(':') => {
            (level == "#").then_some(text)
        }
        _ => Some(line.trim()).filter(|line| !line.is_empty()),
    });
    let error = lines.map(without_values).collect::<Vec<_>>().join("; ");
    Some(error.trim_end_matches('.').to_owned()).filter(|error| !error.is_empty())
}

fn without_values(line: &str) -> &str {
    if let Some(setting) = line.strip_prefix(">>> '") {
        return setting.split([' ', '\t', '\'']).next().unwrap_or_default();
    }
    let ends = BEFORE_QUOTES.iter().filter_map(|words| Some(line.find(words)? + words.len()));
    &line[..ends.min().unwrap_or(line.len())]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_keeps_its_cause_and_no_password() {
        let setting = "Reading the configuration file, at line 4\n>>> 'requirepas secret'\nBad directive\n";
        let user = ">>> 'user a <secret'\nError in user declaration '<secret': no such password\n";
        let data = "7:M 04 Jan 2027 21:05:16.123 * Server initialized\n7:M 04 Jan 2027 21:05:16.124 # Bad file format.\n";
        assert_eq!(
            [setting, user, data, "\n"].map(|log| error_in(log).unwrap_or_default()),
            [
                "Reading the configuration file, at line 4; requirepas; Bad directive",
                "user; Error in user declaration",
                "Bad file format",
                ""
            ]
        );
    }
}
