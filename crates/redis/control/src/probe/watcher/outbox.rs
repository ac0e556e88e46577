//! The channel to the owner of a prober. While it is full, only the newest sighting waits.

use super::Event;
use crate::Sighting;
use tokio::sync::mpsc;

pub(super) struct Outbox {
    sink: mpsc::Sender<Sighting>,
    waiting: Option<Sighting>,
}

impl Outbox {
    pub(super) fn new(sink: mpsc::Sender<Sighting>) -> Self {
        Self { sink, waiting: None }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_none()
    }

    /// Replaces a sighting that still waits for room in the channel.
    pub(super) fn send(&mut self, sighting: Sighting) {
        self.waiting = self.sink.try_send(sighting).err().map(mpsc::error::TrySendError::into_inner);
    }

    /// Delivers the sighting that waits, if there is one. A cancelled call keeps the sighting.
    pub(super) async fn deliver(&mut self) -> Option<Event> {
        self.waiting.as_ref()?;
        let Ok(permit) = self.sink.reserve().await else { return Some(Event::SinkClosed) };
        permit.send(self.waiting.take()?);
        Some(Event::Delivered)
    }
}
