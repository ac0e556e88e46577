//! Drives a [`Connection`] or a [`Multiplexer`] in the order of `sockets.rs`. Only its waker, its timer or a socket gives it a turn.

use super::executor::{Task, has_come, now, spawn, trace, until};
use super::invariants::ensure;
use super::member::{self, Role};
use super::network::{Socket, WINDOW_BYTES, printable};
use super::node::Node;
use crate::connection::{Connection, Next};
use crate::link::{Link, LinkId};
use crate::sharing::{Multiplexer, SharedLink};
use primacy_core::Moment;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::rc::Rc;
use std::sync::Arc;

const TURNS_MAX: usize = 1_000;
const ADDRESS: SocketAddr = SocketAddr::V4(SocketAddrV4::new(Ipv4Addr::LOCALHOST, 0));

struct Driver {
    dialogue: usize,
    node: Rc<Node>,
    connection: Connection,
    client: Socket,
    members: Vec<MemberSocket>,
}

struct MemberSocket {
    id: LinkId,
    site: usize,
    connects_at: Moment,
    socket: Option<Socket>,
}

impl MemberSocket {
    fn new(node: &Node, link: &Link) -> MemberSocket {
        let site = usize::from(link.address.port) - 1;
        let path = &node.paths[site];
        let connects_at = now().max(path.cut_until.get()).after(2 * path.delay);
        MemberSocket { id: link.id, site, connects_at, socket: None }
    }
}

/// None if the member is dead.
fn connect(node: &Node, site: usize) -> Option<Socket> {
    (node.group.member(site).role != Role::Dead).then(|| {
        let (near, far) = node.paths[site].connect(WINDOW_BYTES);
        spawn(member::serve(node.group.clone(), site, far));
        near
    })
}

impl Drop for MemberSocket {
    fn drop(&mut self) {
        if let Some(socket) = self.socket.take() {
            socket.reset();
        }
    }
}

pub(super) async fn serve(node: Rc<Node>, dialogue: usize, client: Socket) {
    let waker = Arc::new(Task::current()).into();
    let connection = Connection::new(node.shared.clone(), dialogue as u64, [ADDRESS; 2], waker, now());
    let mut driver = Driver { dialogue, node, connection, client, members: Vec::new() };
    until(|| {
        let next = (0..TURNS_MAX).map(|_| driver.turn()).find(|next| *next != Next::Turn);
        ensure!(NothingHangs, next.is_some(), "d{dialogue} takes turns without end");
        driver.node.note_turn();
        if driver.connection.is_stalled() {
            driver.node.standby_wanted.notify();
        }
        next == Some(Next::Close)
    })
    .await;
    trace!("d{dialogue} is closed");
}

pub(super) async fn multiplex(node: Rc<Node>, link: Arc<SharedLink>) {
    let name = format!("{:?} link of node {} since {}", link.kind, node.site, now().0);
    let mut multiplexer =
        Multiplexer::new(node.shared.clone(), link, Arc::new(Task::current()).into(), now());
    let mut member = MemberSocket::new(&node, &multiplexer.link);
    until(|| {
        if member.socket.is_none() && has_come(member.connects_at) {
            member.socket = connect(&node, member.site);
            match member.socket {
                Some(_) => multiplexer.note_connected(ADDRESS, now()),
                None => multiplexer.take_replies(&[]),
            }
        }
        while multiplexer.wants_replies()
            && let Some(segment) = member.socket.as_ref().and_then(Socket::read)
        {
            trace!("{name} from member {}: {}", member.site, printable(&segment.bytes));
            multiplexer.take_replies(&segment.bytes);
        }
        let Next::Wait(until) = multiplexer.advance(now()) else { return true };
        if let Some(written @ 1..) =
            member.socket.as_ref().map(|socket| socket.write(&multiplexer.link.unsent))
        {
            trace!("{name} to member {}: {}", member.site, printable(&multiplexer.link.unsent[..written]));
            multiplexer.note_sent(written);
        }
        ensure!(NothingHangs, !until.is_some_and(has_come), "{name} takes turns without end");
        node.note_turn();
        false
    })
    .await;
    trace!("{name} is closed");
}

impl Driver {
    fn turn(&mut self) -> Next {
        let has_read = self.read_client();
        self.connection.begin_turn(now());
        self.read_members();
        self.connection.advance();
        let has_new_socket = self.write_members();
        if let written @ 1.. = self.client.write(self.connection.released()) {
            trace!("d{} to client: {}", self.dialogue, printable(&self.connection.released()[..written]));
            self.connection.note_delivered(written);
        }
        match self.connection.end_turn() {
            Next::Wait(_) if has_read && self.read_client() => Next::Turn,
            Next::Wait(until) if has_new_socket || until.is_some_and(has_come) => Next::Turn,
            next => next,
        }
    }

    fn read_client(&mut self) -> bool {
        let mut has_read = false;
        while (!has_read || self.connection.is_stalled())
            && self.connection.wants_requests()
            && let Some(segment) = self.client.read()
        {
            trace!("d{} from client: {}", self.dialogue, printable(&segment.bytes));
            self.connection.take_requests(&segment.bytes);
            self.node.group.history.borrow_mut().dialogues[self.dialogue].end_read_at =
                segment.bytes.is_empty().then(now);
            has_read = true;
        }
        has_read
    }

    fn read_members(&mut self) {
        let (connection, node) = (&mut self.connection, &self.node);
        for MemberSocket { id, site, connects_at, socket } in &mut self.members {
            if socket.is_none() && has_come(*connects_at) {
                let Some(near) = connect(node, *site) else {
                    connection.take_replies(*id, &[]);
                    continue;
                };
                trace!("d{} reaches member {site}", self.dialogue);
                *socket = Some(near);
                connection.note_connected(*id, ADDRESS);
            }
            if let Some(segment) =
                socket.as_ref().filter(|_| connection.wants_replies(*id)).and_then(Socket::read)
            {
                trace!("d{} from member {site}: {}", self.dialogue, printable(&segment.bytes));
                connection.take_replies(*id, &segment.bytes);
            }
        }
    }

    fn write_members(&mut self) -> bool {
        let connection = &mut self.connection;
        self.members.retain(|MemberSocket { id, site, socket, .. }| {
            let Some(link) = connection.link(*id) else { return false };
            let Some(socket) = socket else { return true };
            let written = socket.write(&link.unsent);
            if link.is_finished() && written == link.unsent.len() {
                socket.finish();
            }
            if written > 0 {
                trace!("d{} to member {site}: {}", self.dialogue, printable(&link.unsent[..written]));
                connection.note_sent(*id, written);
            }
            true
        });
        let known = self.members.len();
        for link in connection.links() {
            if self.members.iter().all(|open| open.id != link.id) {
                self.members.push(MemberSocket::new(&self.node, link));
            }
        }
        self.members.len() > known
    }
}
