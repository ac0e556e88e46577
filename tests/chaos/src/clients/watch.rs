//! Watchers that use the protocol directly: the SDK would hide a repeated revision.

use std::time::{Duration, Instant};

use primacy_wire::v1;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use v1::event::Kind;

use super::ask::connect;
use crate::dialer::Dialer;
use crate::fault::SITES;
use crate::record::{Record, WatchContent, WatchEvent, WatchLine};
use crate::world::{AddressBook, GROUP, NodeAddresses, World};

const PAUSE: Duration = Duration::from_millis(100);
const OPEN_WITHIN: Duration = Duration::from_secs(2);
/// How long a watcher that changes nodes stays at one.
const STAY: Duration = Duration::from_secs(3);
/// Progress messages come every 5 s. After three missing ones the watcher reconnects.
const SILENCE_MAX: Duration = Duration::from_secs(15);

pub(super) fn start(world: &World, record: &Record, tasks: &mut JoinSet<()>) {
    for site in 0..SITES.len() {
        let (address_book, record) = (world.address_book.clone(), record.clone());
        let groups = world.other_shards.iter().map(|_| GROUP.to_owned()).collect();
        let stays = Watcher {
            number: site,
            site,
            last: None,
            groups,
            address_book,
            dialer: world.dialer.clone(),
            record,
        };
        // A second watcher that goes from node to node, like a client whose node died.
        let wanders = Watcher { number: SITES.len() + site, ..stays.clone() };
        tasks.spawn(stays.run());
        tasks.spawn(wanders.run());
    }
}

#[derive(Clone)]
struct Watcher {
    number: usize,
    site: usize,
    /// The last revision that was seen.
    last: Option<u64>,
    /// Empty for all. The checks know only one group.
    groups: Vec<String>,
    address_book: AddressBook,
    dialer: Dialer,
    record: Record,
}

impl Watcher {
    async fn run(mut self) {
        loop {
            if let Some(node) = self.address_book.at(self.site) {
                self.follow(&node).await;
            }
            if self.changes_nodes() {
                self.site = (self.site + 1) % SITES.len();
            }
            sleep(PAUSE).await;
        }
    }

    fn changes_nodes(&self) -> bool {
        self.number >= SITES.len()
    }

    /// Reads until the stream ends, or until the site has another node.
    async fn follow(&mut self, node: &NodeAddresses) {
        let Some(mut client) = connect(&self.dialer, node).await else { return };
        let request = v1::WatchRequest { groups: self.groups.clone(), from_revision: self.last };
        let opened = timeout(OPEN_WITHIN, client.watch(request)).await;
        let mut stream = match opened {
            Ok(Ok(response)) => response.into_inner(),
            Ok(Err(status)) => return self.refused(&status),
            Err(_) => return,
        };
        let (mut first, began) = (true, Instant::now());
        loop {
            match timeout(SILENCE_MAX, stream.message()).await {
                Ok(Ok(Some(response))) => self.take(&response, first),
                Ok(Err(status)) => return self.refused(&status),
                Ok(Ok(None)) | Err(_) => return,
            }
            first = false;
            let moved = self.address_book.at(self.site).as_ref() != Some(node);
            if moved || self.changes_nodes() && began.elapsed() > STAY {
                return;
            }
        }
    }

    fn take(&mut self, response: &v1::WatchResponse, first: bool) {
        let revision = response.revision;
        let seen = if response.progress {
            WatchContent::Progress
        } else {
            let events = response.events.iter().map(watch_event).collect();
            WatchContent::Batch { events, text: format!("{:?}", response.events) }
        };
        self.write(revision, first, seen);
        self.last = Some(revision);
    }

    fn refused(&mut self, status: &tonic::Status) {
        if status.code() == tonic::Code::OutOfRange {
            self.write(self.last.unwrap_or(0), false, WatchContent::Compacted);
            self.last = None;
        }
    }

    fn write(&self, revision: u64, first: bool, seen: WatchContent) {
        let line = WatchLine { at: Instant::now(), watcher: self.number, first, revision, seen };
        self.record.recorded().watched.push(line);
    }
}

fn watch_event(event: &v1::Event) -> WatchEvent {
    match &event.kind {
        Some(Kind::TransitionStarted(started)) => WatchEvent::Started {
            epoch: started.epoch,
            automatic: matches!(started.cause(), v1::Cause::Death | v1::Cause::Silence),
        },
        Some(Kind::PrimaryChanged(changed)) => {
            WatchEvent::Primary { epoch: changed.epoch, member: changed.member.clone() }
        }
        Some(Kind::GroupPaused(_)) => WatchEvent::Paused,
        Some(Kind::GroupResumed(_)) => WatchEvent::Resumed,
        _ => WatchEvent::Other,
    }
}
