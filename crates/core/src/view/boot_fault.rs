//! What the files of a server would make it do wrong at its next start (ADR 0056).

/// The `why` of a [`BootFence::Open`](super::BootFence::Open) that has its own remedy. Any other one is mended by the lines of
/// `primacy redis-conf`, which the files lack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BootFault<'a> {
    /// What the server would do, and which lines to change. It reads on from the name of the server.
    pub text: &'a str,
    /// Whether the server would start, and be fenced, all the same.
    pub starts_fenced: bool,
}

impl<'a> BootFault<'a> {
    /// How the text begins if the server would not run.
    pub const NO_START: &'static str = "would not start";
    /// How it begins if the server could accept writes.
    pub const UNFENCED: &'static str = "would not restart fenced";
    /// How it begins if the server would refuse logins that work now.
    pub const WRONG_LOGIN: &'static str = "would restart with wrong passwords";

    /// Reads a `why`.
    pub fn read(why: &'a str) -> Option<Self> {
        let text = why.strip_prefix("it ")?;
        let kind = [Self::NO_START, Self::UNFENCED, Self::WRONG_LOGIN]
            .into_iter()
            .find(|kind| text.starts_with(kind))?;
        Some(BootFault { text, starts_fenced: kind == Self::WRONG_LOGIN })
    }
}
