//! Seeds that once found a defect pass now. Thousands of other seeds pass and cover every situation.

use clap::ValueEnum;
use primacy_sim::driver::{Options, Simulator};
use primacy_sim::many::{Span, Summary, many};
use primacy_sim::{Family, RulesSimulator};

const FEW_SEEDS: u64 = 3;

/// `PRIMACY_TEST_SEEDS` asks for so many random seeds, and a twentieth of that of each other family.
#[test]
fn a_few_seeds_of_each_family_pass() {
    let asked: u64 = std::env::var("PRIMACY_TEST_SEEDS").map_or(0, |seeds| seeds.parse().unwrap());
    for family in Family::value_variants() {
        passes(*family, FEW_SEEDS.max(if *family == Family::Random { asked } else { asked / 20 }));
    }
}

#[test]
fn long_seeds_that_once_failed_pass() {
    let lines = include_str!("found.txt").lines().filter(|line| !line.starts_with('#'));
    let seeds: Vec<u64> =
        lines.map(|line| line.split_whitespace().next().unwrap().parse().unwrap()).collect();
    let run = |seed| RulesSimulator::default().run(seed, &Options::default());
    let violation = |seed: &u64| run(*seed).violation.map(|found| (*seed, found));
    let found: Vec<_> = seeds.iter().filter_map(violation).collect();
    assert!(found.is_empty(), "{found:?}");
}

#[test]
fn long_thousands_of_seeds_pass_and_cover_every_situation() {
    passes_and_covers(Family::Random);
}

#[test]
fn long_a_group_serves_again_after_all_servers_stop_at_any_step_of_a_transition() {
    passes_and_covers(Family::Restart);
}

#[test]
fn long_a_site_that_keeps_failing_loses_its_work_at_any_rhythm() {
    passes_and_covers(Family::Flapping);
}

#[test]
fn long_a_host_that_was_declared_off_may_boot_at_any_time() {
    passes_and_covers(Family::HostOff);
}

#[test]
fn long_a_primary_without_a_fence_loses_no_more_than_is_called_proven() {
    passes_and_covers(Family::Unfenced);
}

#[test]
fn long_gates_fence_a_silent_primary() {
    passes_and_covers(Family::Gates);
}

#[test]
fn long_gossip_never_decides_which_member_of_a_shard_has_the_data() {
    passes_and_covers(Family::Shard);
}

#[test]
fn long_seeds_with_two_shards_that_once_failed_pass() {
    let simulator = RulesSimulator { defect: None, family: Family::Shard };
    for seed in [526, 769, 936, 1606, 1621, 1628, 1722] {
        assert_eq!(simulator.run(seed, &Options::default()).violation, None, "seed {seed}");
    }
}

fn passes_and_covers(family: Family) {
    let missing = passes(family, family.seeds()).missing(&RulesSimulator { defect: None, family });
    assert!(missing.is_empty(), "never met: {missing:?}");
}

fn passes(family: Family, seeds: u64) -> Summary {
    let simulator = RulesSimulator { defect: None, family };
    let jobs = std::thread::available_parallelism().map_or(1, usize::from);
    let span = Span { from: 0, seeds, jobs, violations_max: 1, within: None };
    let summary = many(&span, &simulator, &Options::default());
    assert!(
        summary.violations.is_empty(),
        "cargo xtask {} --trace --seed: {:?}",
        simulator.task(),
        summary.violations
    );
    summary
}
