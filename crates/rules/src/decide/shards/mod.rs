//! What differs in a group that is one shard of a Redis Cluster (ADR 0108).
//!
//! The problem: Redis owns the slots, and gossip gives them to the highest config epoch. A server deletes the keys of
//! a slot that it loses. The idea: a promotion must claim exactly the slots that the shard had, and keep its moves
//! open. Every function here answers for a plain group as if no slots existed. So the general
//! rules call them without asking whether a group is a shard.
//!
//! This module must not know how a server is promoted, or how logins keep gossip from moving data.

mod gossip;
mod handover;
mod promotion;
mod repair;
mod resharding;

pub(crate) use gossip::{
    has_left_lineage, has_login_at_source, has_own_stream, is_cluster_down, is_forgotten, may_have_standbys,
    open_takeover, was_emptied,
};
pub(crate) use handover::{
    handover, is_loss_unknown, is_loss_unknown_with_site, only_gives, record, unheard_shard,
};
pub(crate) use primacy_core::view::claims::{has_server, last_answer, last_answers, slots_left};
pub(crate) use promotion::{slots_to_claim, why_barred, why_unfit, wrong_claim};
pub(crate) use repair::{broken_moves, repair};
pub(crate) use resharding::{
    KEYS_ON_THEIR_WAY, ReportedMove, awaited_receiver, is_dissolved, may_have_stranded_keys, moves,
    slots_move,
};
