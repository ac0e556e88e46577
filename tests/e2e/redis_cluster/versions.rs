//! Runs each scenario on the installed Redis, on Redis 8 and on Valkey.

use primacy_testbed::{ShardedOptions, report_missing};
use std::path::PathBuf;

async fn on(name: &str, program: Option<PathBuf>, scenario: impl AsyncFnOnce(ShardedOptions)) {
    if program.is_none() {
        return report_missing(name, "run scripts/setup");
    }
    let mut options = super::options();
    options.redis.program = program;
    Box::pin(scenario(options)).await;
}

macro_rules! on_each_server {
    ($($module:ident::$scenario:ident,)*) => {$(
        mod $scenario {
            use crate::redis_cluster::{options, $module::$scenario as scenario};

            #[tokio::test(flavor = "multi_thread")]
            async fn installed() {
                Box::pin(scenario(options())).await;
            }

            #[tokio::test(flavor = "multi_thread")]
            async fn long_redis_8() {
                super::on("Redis 8", primacy_testbed::redis_8_server(), scenario).await;
            }

            #[tokio::test(flavor = "multi_thread")]
            async fn long_valkey() {
                super::on("Valkey", primacy_testbed::valkey_server(), scenario).await;
            }
        }
    )*};
}

on_each_server! {
    adoption::a_cluster_is_adopted_from_one_address_named_as_a_whole_and_given_back_as_it_was,
    restore::keys_come_back_into_their_shards_or_into_files_unless_their_slots_have_moved,
    adoption::long_a_shard_comes_and_goes_and_redis_fails_over_by_itself_after_a_release,
    changes::alone_switchovers_of_all_shards_a_drill_and_an_evacuation_go_unnoticed,
    changes::the_loss_of_the_site_with_most_primaries_loses_no_write,
    changes::a_tail_is_rescued_with_tls_on_the_bus,
    gossip::a_higher_epoch_and_a_takeover_by_hand_move_no_data,
    gossip::servers_return_without_their_data_or_their_nodes_conf,
    gossip::after_a_restart_of_everything_the_newest_data_leads,
    slots::shards_do_not_switch_while_a_slot_moves_and_keep_it_afterwards,
}
