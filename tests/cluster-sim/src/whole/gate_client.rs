//! Applications at a gate. They never repeat a request.

use super::Scene;
use super::files::{APP_PASSWORD, gate_address};
use super::history::{COUNTER, Operation};
use super::redis::resp::command;
use crate::net::{SITES_MAX, Socket};
use primacy_resp::{Decoder, Limits, Value};
use primacy_runtime::{sleep, timeout};
use primacy_sim::Dice;
use std::future::poll_fn;
use std::time::Duration;

/// The longest pause between two requests.
pub(super) const PAUSE_MAX_US: u64 = 160_000;

/// How a client behaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Habit {
    /// The client keeps its connection, and waits long for a reply. It writes and reads.
    Patient,
    /// The client gives a request up soon. It mostly writes, and often leaves without reading a reply, as a web process does.
    Hasty,
}

impl Habit {
    pub(super) fn patience(self) -> Duration {
        match self {
            Habit::Patient => Duration::from_secs(20),
            Habit::Hasty => Duration::from_secs(1),
        }
    }
}

/// Runs a client of the gate at `site` until the writing phase ends.
pub(super) async fn run(scene: Scene, site: u64, habit: Habit) {
    let mut dice = Dice::new(scene.cluster.setup().seed, 700 + 2 * site + habit as u64);
    let leaves_percent = if habit == Habit::Hasty { dice.pick(&[0, 30]) } else { 0 };
    let (mut open, mut is_in_doubt) = (None, false);
    while !scene.cluster.checker().truth.over {
        sleep(Duration::from_micros(dice.range(PAUSE_MAX_US / 8, PAUSE_MAX_US))).await;
        let reads = is_in_doubt || (habit == Habit::Patient && dice.chance(50));
        let operation = if reads { Operation::Read } else { Operation::Write };
        let now_us = scene.now_us();
        let request = scene.cluster.checker().truth.history.begin(site, operation, now_us);
        let reply = timeout(habit.patience(), ask(&scene, site, &mut open, operation)).await;
        // A client that has given up a write looks whether it has run.
        is_in_doubt = reply.is_err() && !reads;
        let number = match &reply {
            Ok(Some(Value::Number(number))) => Some(number.cast_unsigned()),
            Ok(Some(Value::Bulk(digits))) => {
                str::from_utf8(digits).ok().and_then(|digits| digits.parse().ok())
            }
            Ok(Some(Value::Nil)) => Some(0),
            Ok(_) | Err(_) => None,
        };
        let (now_us, mut checker) = (scene.now_us(), scene.cluster.checker());
        match number.map(|number| (number, checker.truth.history.answer(request, number, now_us))) {
            Some((_, Ok(()))) if operation == Operation::Read => checker.count("gate_reads"),
            Some((_, Ok(()))) => checker.count("writes_acknowledged"),
            Some((number, Err(why))) => {
                checker.violate("linearizable", now_us, format!("{request:?} got {number}, and {why}"));
            }
            None if reply.is_err() => checker.truth.history.unanswered.push(request),
            None => {}
        }
        drop(checker);
        if !matches!(reply, Ok(Some(_))) {
            open = None;
        } else if let Some(mut socket) = open.take_if(|_| dice.chance(leaves_percent)) {
            scene.cluster.checker().truth.history.begin(site, Operation::Write, now_us);
            socket.put(command(&[b"INCR", COUNTER]));
        }
    }
}

/// None if the gate refuses or closes the connection.
async fn ask(scene: &Scene, site: u64, open: &mut Option<Socket>, operation: Operation) -> Option<Value> {
    if open.is_none() {
        *open = Some(connect(scene, site).await?);
    }
    call(open.as_mut()?, &[if operation == Operation::Write { b"INCR" } else { b"GET" }, COUNTER]).await
}

/// A connection to the gate at `site` that is logged in.
pub(super) async fn connect(scene: &Scene, site: u64) -> Option<Socket> {
    let mut socket = scene.cluster.net().dial(2 * SITES_MAX + site, &gate_address(site)).await.ok()?;
    log_in(&mut socket).await?;
    Some(socket)
}

pub(super) async fn log_in(socket: &mut Socket) -> Option<()> {
    (call(socket, &[b"AUTH", APP_PASSWORD.as_bytes()]).await? == Value::ok()).then_some(())
}

/// None if the connection ends.
pub(super) async fn call(socket: &mut Socket, words: &[&[u8]]) -> Option<Value> {
    socket.put(command(words));
    let mut decoder = Decoder::new(&Limits::REPLIES);
    loop {
        let bytes = poll_fn(|cx| socket.poll_take(cx)).await?;
        if let Some(reply) = decoder.value(&mut &bytes[..]).ok()? {
            return Some(reply);
        }
    }
}
