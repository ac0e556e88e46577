//! Deliberate defects, each of which the simulation must find. Only the tests of this crate can switch one on.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Defect {
    /// The waiting requests of a client that has left run like any others.
    RunsAbandonedWrites,
    /// In a switchover the reply of a script passes, also if a replica gave it.
    TrustsScriptAtReplica,
    /// A `PUBLISH` with an unknown outcome is sent again.
    RepeatsPublish,
    /// A failover sends one write too many again: the last one that the next primary has.
    ResendsLastWrite,
    /// A script that reports success is believed, although the primary may have been fenced.
    TrustsScriptAtFence,
    /// The error of a script counts as a refusal of the server.
    ReadsScriptErrors,
    /// A subscriber moves without a proof that it has missed nothing.
    MovesAnySubscriber,
    /// A cursor of the old primary goes to the new one.
    KeepsCursor,
    /// A standby answers each command with the flag `readonly`.
    TrustsReadOnlyFlag,
    /// `XREAD` is sent again with `$`.
    RepeatsDollar,
    /// The gate reports that it has stopped while requests are under way.
    StopsEarly,
    /// Clients with different logins, databases or protocols share a link.
    SharesAcrossSessions,
    /// Reads and writes share one link.
    SharesReadsWithWrites,
    /// The replies of a shared link pass before they are durable.
    HoldsNoSharedReply,
    /// The writes on a shared link that is lost are sent again.
    RepeatsSharedWrites,
    /// Later writes do not wait for the shared write of a client that has left.
    OvertakesSharedWrites,
    /// The gate resets a shared link at a server that pauses writes, because one of its clients has left.
    ResetsPausedLink,
    /// `WAIT` counts only the writes on the client's own link.
    WaitMissesSharedWrites,
    /// A `WAIT` inside a script counts only the writes on the client's own link.
    ScriptMissesSharedWrites,
    /// A redirect passes as the server has sent it.
    ShowsServers,
    /// A client loses its sharded subscriptions when the primary is demoted.
    DropsSubscriptions,
    /// A gate that holds no replies reads from a primary of a shard that has restarted.
    ReadsAfterRestart,
}

#[cfg(test)]
thread_local! {
    pub(crate) static PRESENT: std::cell::Cell<Option<Defect>> = const { std::cell::Cell::new(None) };
}

impl Defect {
    pub(crate) fn is_on(self) -> bool {
        #[cfg(test)]
        let present = PRESENT.get();
        #[cfg(not(test))]
        let present = None;
        present == Some(self)
    }
}
