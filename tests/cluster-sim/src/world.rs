//! The implementation of the runtime seam for a simulation: time and tasks of the executor, and
//! connections of the network.

use crate::executor::Executor;
use crate::net::Net;
use futures::FutureExt;
use futures::future::BoxFuture;
use primacy_core::{Moment, WallTime};
use primacy_runtime::{Backend, Job, Stream};
use std::io;

pub(crate) struct World {
    pub(crate) executor: Executor,
    pub(crate) net: Net,
}

impl Backend for World {
    fn now(&self) -> Moment {
        self.executor.now()
    }

    fn wall(&self) -> WallTime {
        self.executor.wall()
    }

    fn random_u64(&self) -> u64 {
        self.executor.random_u64()
    }

    fn spawn(&self, job: Job) {
        self.executor.spawn(job);
    }

    fn sleep_until(&self, at: Moment) -> BoxFuture<'static, ()> {
        self.executor.sleep_until(at)
    }

    fn connect(&self, authority: &str) -> BoxFuture<'static, io::Result<Box<dyn Stream>>> {
        let dialed = self.net.dial(self.executor.here().node, authority);
        dialed.map(|dialed| dialed.map(|socket| Box::new(socket) as Box<dyn Stream>)).boxed()
    }
}
