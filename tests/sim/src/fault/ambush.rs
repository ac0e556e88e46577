//! Faults that strike between a decision and its effect, at a time that cannot be drawn beforehand.

use super::{Act, Fault};
use crate::world::{Event, World};

/// A new owner of a mirror writes for the first time after about this time.
const BEFORE_A_BATCH_US: u64 = 4_000;

impl World {
    /// A candidate is about to be promoted: restarts it around that moment.
    pub(crate) fn strike_candidate(&mut self, m: usize) {
        self.truth.candidate_is_doomed = false;
        let at = self.now + self.dice.below(60_000);
        // Some candidates are back before any node's next connection is refused.
        let lasts =
            if self.dice.chance(40) { self.dice.range(50, 300) } else { self.dice.range(10_000, 100_000) };
        self.add_fault(Fault::new(at, lasts, Act::KillServer { m }));
    }

    pub(crate) fn add_fault(&mut self, fault: Fault) {
        let number = self.setup.faults.len();
        self.schedule(fault.at, Event::Begin { fault: number });
        self.schedule(fault.at + fault.lasts, Event::End { fault: number });
        self.setup.faults.push(fault);
    }

    /// A node is about to write into the cluster `m`. It freezes until another node is about to write there.
    pub(crate) fn owner_sleeps(&mut self, n: usize, m: usize) {
        self.truth.owner_is_doomed = false;
        let mut fault = Fault::new(self.now, 12_000_000, Act::FreezeNode { n });
        (fault.begun, fault.hit) = (true, vec![n]);
        let number = self.setup.faults.len();
        self.schedule(self.now + fault.lasts, Event::End { fault: number });
        self.setup.faults.push(fault);
        self.truth.faults_now += 1;
        self.truth.sleeping_owner = Some((m, number));
        self.nodes[n].frozen = true;
        self.say(None, || format!("n{} sleeps before it writes into m{m}", n + 1));
    }

    /// Another owner of the mirror has begun and has not written yet: the frozen owner resumes.
    pub(crate) fn owner_wakes(&mut self, m: usize) {
        if let Some((_, fault)) = self.truth.sleeping_owner.take_if(|(of, _)| *of == m) {
            let at = self.now + self.dice.below(BEFORE_A_BATCH_US);
            self.schedule(at, Event::End { fault });
        }
    }
}
