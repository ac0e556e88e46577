//! TCP: bytes arrive late, in their order, and cut at any place.

use super::executor::{Task, below, has_come, ms, now, one_in, sleep, until, up_to};
use primacy_core::Moment;
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

pub(super) const WINDOW_BYTES: usize = 48 << 10;
pub(super) const NEAR: Duration = Duration::from_micros(50);

/// The way between two hosts.
pub(super) struct Path {
    pub(super) delay: Duration,
    pub(super) cut_until: Cell<Moment>,
}

impl Path {
    pub(super) fn new(delay: Duration) -> Rc<Path> {
        Rc::new(Path { delay, cut_until: Cell::default() })
    }

    pub(super) async fn cross(&self) {
        until(|| has_come(self.cut_until.get())).await;
        sleep(self.delay + up_to(NEAR)).await;
    }

    /// The first socket can have `window_bytes` unread.
    pub(super) fn connect(self: &Rc<Path>, window_bytes: usize) -> (Socket, Socket) {
        let [down, up] = [window_bytes, WINDOW_BYTES]
            .map(|room_bytes| Rc::new(RefCell::new(Pipe { room_bytes, ..Pipe::default() })));
        let first = Socket { path: self.clone(), inbound: down.clone(), outbound: up.clone() };
        (first, Socket { path: self.clone(), inbound: up, outbound: down })
    }
}

pub(super) struct Segment {
    /// None at the end of the stream.
    pub(super) bytes: Vec<u8>,
    pub(super) written_at: Moment,
    leaves_at: Moment,
    arrives_at: Moment,
}

#[derive(Default)]
struct Pipe {
    segments: VecDeque<Segment>,
    room_bytes: usize,
    ends_at: Option<Moment>,
    reader: Option<Task>,
    writer: Option<Task>,
}

pub(super) struct Socket {
    path: Rc<Path>,
    inbound: Rc<RefCell<Pipe>>,
    outbound: Rc<RefCell<Pipe>>,
}

impl Socket {
    /// Only after none is the task woken for the next segment.
    pub(super) fn read(&self) -> Option<Segment> {
        let mut pipe = self.inbound.borrow_mut();
        let Some(segment) = pipe.segments.pop_front_if(|first| has_come(first.arrives_at)) else {
            pipe.reader = Some(Task::current());
            return None;
        };
        if segment.bytes.is_empty() {
            pipe.segments.push_back(Segment { bytes: Vec::new(), ..segment });
        }
        pipe.room_bytes += segment.bytes.len();
        pipe.writer.take().inspect(|writer| writer.wake_at(now()));
        Some(segment)
    }

    /// Returns how many bytes it has taken. The task is woken when there is room for the rest.
    pub(super) fn write(&self, bytes: &[u8]) -> usize {
        let mut pipe = self.outbound.borrow_mut();
        if bytes.is_empty() || pipe.ends_at.is_some() {
            return bytes.len();
        }
        let count = bytes.len().min(pipe.room_bytes);
        pipe.room_bytes -= count;
        pipe.writer = (count < bytes.len()).then(Task::current);
        let (mut rest, mut pause) = (&bytes[..count], Duration::ZERO);
        while !rest.is_empty() {
            let part;
            (part, rest) = rest.split_at(if one_in(4) { 1 + below(rest.len()) } else { rest.len() });
            self.send(&mut pipe, part, pause);
            pause = up_to(ms(5));
        }
        count
    }

    /// Closes its sending side. Returns when the peer can see that.
    pub(super) fn finish(&self) -> Moment {
        let mut pipe = self.outbound.borrow_mut();
        let at = pipe.ends_at.unwrap_or_else(|| self.send(&mut pipe, &[], Duration::ZERO));
        *pipe.ends_at.insert(at)
    }

    /// Closes it, and discards what has not left the host.
    pub(super) fn reset(self) {
        self.outbound.borrow_mut().segments.retain(|sent| sent.leaves_at <= now() || sent.bytes.is_empty());
    }

    fn send(&self, pipe: &mut Pipe, bytes: &[u8], pause: Duration) -> Moment {
        let behind = pipe.segments.back().map_or(Moment(0), |last| last.leaves_at);
        let leaves_at = now().max(self.path.cut_until.get()).after(pause).max(behind);
        let arrives_at = leaves_at.after(self.path.delay);
        pipe.segments.push_back(Segment { bytes: bytes.to_vec(), written_at: now(), leaves_at, arrives_at });
        pipe.reader.take().inspect(|reader| reader.wake_at(arrives_at));
        arrives_at
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        self.finish();
        let mut pipe = self.inbound.borrow_mut();
        pipe.ends_at.get_or_insert(now());
        pipe.writer.take().inspect(|writer| writer.wake_at(now()));
    }
}

/// Bytes for the trace, without the lengths of RESP.
pub(super) fn printable(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(bytes);
    let lines = text.split_whitespace().filter(|line| !line.starts_with('$') || line.len() == 1);
    let shown: Vec<_> = lines.map(|line| &line[..line.len().min(16)]).collect();
    if bytes.is_empty() { "(end)".to_owned() } else { shown.join(" ") }
}
