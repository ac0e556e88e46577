//! The work of three nodes stays within its budget, with few groups and with many.

use primacy_cluster_sim::count_costs;

/// The most that each count may be with 10 and with 100 groups. Idle counts are those of all nodes in ten seconds.
const BUDGETS: [(&str, [u64; 2]); 10] = [
    // One for each group in five seconds.
    ("idle_plans", [20, 200]),
    ("idle_outlooks", [20, 200]),
    // A node compares 16 groups a second at most.
    ("idle_comparisons", [200, 490]),
    // Among many groups each gets 4 probes of its primary a second, 2 acknowledgements, 1.6 other probes and 1.5 readings.
    ("idle_requests_to_servers", [1_250, 9_300]),
    ("idle_lists_of_users", [0, 0]),
    // Only the streams of the remote copies grow with the groups: each further group has one, with 9 messages a second.
    ("idle_messages_between_nodes", [1_620 + 9 * 90, 1_620 + 99 * 90]),
    // The leader records now and then how far it has watched.
    ("idle_commits", [1, 1]),
    ("pause_and_resume_round_trips", [2, 2]),
    ("failover_commits", [3, 3]),
    ("failover_round_trips", [3, 3]),
];

fn check(groups: u16, budget_of: fn([u64; 2]) -> u64) {
    let outcome = count_costs(groups);
    assert!(outcome.violation.is_none(), "{:?}", outcome.violation);
    let exceeded = BUDGETS.iter().filter(|(what, budgets)| outcome.counts[*what] > budget_of(*budgets));
    let exceeded: Vec<_> = exceeded.collect();
    assert!(exceeded.is_empty(), "{exceeded:?} are exceeded by {:?}", outcome.counts);
}

#[test]
fn ten_groups_stay_within_their_budgets() {
    check(10, |[of_ten, _]| of_ten);
}

#[test]
fn long_a_hundred_groups_stay_within_their_budgets() {
    check(100, |[_, of_hundred]| of_hundred);
}
