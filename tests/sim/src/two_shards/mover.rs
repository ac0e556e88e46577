//! A resharding as `redis-cli` does it. It speaks to the first primaries, and ends at its first error.

use super::bus::{MOVED, SetSlot, keys_of};
use super::setup::{Setup, Trigger};
use super::{MOVES_AT_MS, World};

pub(super) struct Mover {
    commands: Vec<Command>,
    /// The number of the next command; none after the end.
    pub(super) next: Option<usize>,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Command {
    SetSlot(usize, usize, SetSlot),
    /// The slot, and the bit of one of its keys.
    Migrate(usize, u32),
}

impl Mover {
    pub(super) fn new(setup: &Setup) -> Mover {
        Mover { commands: commands(setup), next: Some(0) }
    }
}

pub(super) fn commands(setup: &Setup) -> Vec<Command> {
    let (giver, receiver) = (setup.primaries[setup.giver], setup.primaries[setup.receiver]);
    let mut commands = Vec::new();
    for slot in MOVED {
        commands.push(Command::SetSlot(receiver, slot, SetSlot::Importing(giver)));
        commands.push(Command::SetSlot(giver, slot, SetSlot::Migrating(receiver)));
        let keys = (0..u32::BITS).map(|bit| 1_u32 << bit).filter(|key| key & keys_of(slot) != 0);
        commands.extend(keys.map(|key| Command::Migrate(slot, key)));
        let told = [receiver, giver].into_iter().chain(setup.primaries.get(2).copied());
        commands.extend(told.map(|m| Command::SetSlot(m, slot, SetSlot::Node(receiver))));
    }
    commands
}

impl World {
    pub(super) fn move_slots(&mut self) {
        while let Some(step) = self.mover.next
            && self.now_ms >= MOVES_AT_MS + step as u64 * self.setup.pace_ms
        {
            self.strike(Trigger::Mover(step));
            let command = self.mover.commands.get(step).copied();
            let result = command.map(|command| (command, self.send(command)));
            self.say(&format!("mover: {result:?}"));
            self.mover.next = matches!(result, Some((_, Ok(())))).then_some(step + 1);
        }
    }

    fn send(&mut self, command: Command) -> Result<(), &'static str> {
        let Setup { giver, receiver, ref primaries, .. } = self.setup;
        let (giver, receiver) = (primaries[giver], primaries[receiver]);
        let is_connected = |m: usize| self.servers[m].is_up() && self.servers[m].run == 1;
        match command {
            Command::SetSlot(m, slot, state) if is_connected(m) => self.set_slot(m, slot, state),
            Command::Migrate(slot, key) if is_connected(giver) && is_connected(receiver) => {
                let table = &self.servers[receiver].table;
                let is_expected = table.importing[slot].is_some() || table.owners[slot] == Some(receiver);
                if !(is_expected && self.accepts_writes(giver) && self.accepts_writes(receiver)) {
                    return Err("the key is refused");
                }
                self.write(receiver, self.servers[receiver].data.keys | key);
                self.write(giver, self.servers[giver].data.keys & !key);
                self.truth.moved |= key;
                Ok(())
            }
            Command::SetSlot(..) | Command::Migrate(..) => Err("the connection is lost"),
        }
    }
}
