//! Progress messages on standard error, because a run takes minutes.

use std::io::Write;

/// Writes a line to standard error, and ignores errors.
pub(crate) fn line(text: &str) {
    let _ = writeln!(std::io::stderr(), "   {text}");
}

/// Prints a progress message.
#[macro_export]
macro_rules! progress {
    ($($words:tt)*) => {
        $crate::progress::line(&format!($($words)*))
    };
}
