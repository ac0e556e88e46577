use super::window::REMEMBERED_FOR;
use super::*;
use primacy_kafka::batch::{self, filler};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use uuid::Uuid;

const OURS: Producer = Producer { id: 1, epoch: 0 };

fn share() -> Arc<OwnedSemaphorePermit> {
    Arc::new(Arc::new(Semaphore::new(1)).try_acquire_owned().unwrap())
}

fn running(next: i64, batches: &[i32]) -> (PartitionState, Instant) {
    let now = Instant::now();
    let mut part = PartitionState::new(("orders".into(), 0), now);
    part.run(next, next, None, OURS);
    part.queue.set_joins(false);
    part.window.widen();
    let share = share();
    for count in batches {
        let end = part.next + i64::from(*count);
        let origin = SourceRange { from: part.next, end, thinned: false };
        part.enqueue(filler(0, *count, None, 0), *count, origin, &share);
    }
    (part, now)
}

#[test]
fn a_gap_of_any_length_is_filled_as_far_as_there_is_room() {
    let (mut part, now) = running(0, &[1]);
    let share = share();
    let mut left = 1_000_000_i64;
    while !part.fill(left, 0, &share) {
        assert!(part.queue.bytes() < QUEUED_BYTES_MAX + (1 << 20), "{}", part.queue.bytes());
        left = 1_000_001 - part.next;
        for base in sent(&mut part, now) {
            part.taken(base);
        }
    }
    assert_eq!((part.next, part.target_next), (1_000_001, 1_000_001));
}

#[test]
fn fillers_join_the_records_behind_them_once_the_unmarked_batches_are_acknowledged() {
    let (other, now) = running(0, &[1]);
    let (share, mut part) = (share(), PartitionState::new(other.place, now));
    part.fillers = FillerKind::Hidden;
    part.run(0, 0, None, OURS);
    part.window.widen();
    for _ in 0..3 {
        let origin = SourceRange { from: part.next, end: part.next + 1, thinned: false };
        part.enqueue(filler(0, 1, None, 0), 1, origin, &share);
        part.fill(1, 0, &share);
    }
    assert!(sent(&mut part, now) == [0] && !part.can_send(now));
    part.taken(0);
    let sent =
        std::iter::from_fn(|| part.send(now)).map(|(base, bytes)| (base, batch::may_have_fillers(&bytes)));
    assert_eq!(sent.collect::<Vec<_>>(), [(1, true), (5, true)]);
}

fn sent(part: &mut PartitionState, now: Instant) -> Vec<i64> {
    std::iter::from_fn(|| part.send(now).map(|(base, _)| base)).collect()
}

#[test]
fn five_batches_are_in_flight_and_acknowledged_in_order() {
    let (mut part, now) = running(100, &[10, 5, 1, 1, 1, 1]);
    assert_eq!(sent(&mut part, now), [100, 110, 115, 116, 117]);
    part.taken(100);
    assert_eq!((part.acked, part.next), (110, 119));
    assert_eq!(sent(&mut part, now), [118]);
}

#[test]
fn the_first_batch_is_sent_alone() {
    let (mut part, now) = running(100, &[10, 5, 1]);
    part.window.narrow();
    assert_eq!(sent(&mut part, now), [100]);
    assert!(!part.can_send(now));
    part.taken(100);
    assert_eq!(sent(&mut part, now), [110, 115]);
}

#[test]
fn after_a_long_pause_the_first_batch_is_sent_alone_again() {
    let (mut part, now) = running(100, &[10, 5, 1]);
    let later = now + REMEMBERED_FOR;
    assert_eq!(sent(&mut part, later), [100]);
    part.taken(100);
    assert_eq!(sent(&mut part, later), [110, 115]);
}

#[test]
fn a_new_leader_of_the_source_restarts_the_partition() {
    let (mut part, now) = running(100, &[10]);
    part.note_leader_epoch(Some(3), now);
    part.note_leader_epoch(Some(3), now);
    assert_eq!(
        (part.phase, part.wanted()),
        (Phase::Running, Position { offset: 110, leader_epoch: Some(3) })
    );
    part.note_leader_epoch(Some(4), now);
    assert_eq!(part.phase, Phase::Waiting(now));
}

#[test]
fn a_restart_waits_for_answers_to_batches_sent_before() {
    let (mut part, now) = running(100, &[10, 5]);
    sent(&mut part, now);
    part.restart(now);
    part.answered();
    assert!(part.is_awaited());
    part.answered();
    assert!(!part.is_awaited());
}

#[test]
fn small_waiting_batches_are_joined_and_stay_joined() {
    let (mut part, now) = running(100, &[10, 5, 20_000, 20_000, 1]);
    part.queue.set_joins(true);
    // Two of the large batches are more than fits into one.
    assert_eq!(sent(&mut part, now), [100, 20_115]);
    part.again(now);
    part.again(now);
    assert_eq!(sent(&mut part, now), [100]);
    part.taken(100);
    assert_eq!(sent(&mut part, now), [20_115]);
    assert_eq!((part.acked, part.reached), (20_115, 20_115));
    part.taken(20_115);
    assert_eq!((part.acked, part.next, part.is_idle()), (40_116, 40_116, true));
    assert_eq!(part.queue.bytes(), 0);
}

#[test]
fn a_backlog_of_tiny_batches_needs_one_request_with_any_codec_and_kind_of_timestamp() {
    let requests = |attributes: i16, batches: usize, count: i32| {
        let ((mut part, now), share) = (running(0, &[]), share());
        part.queue.set_joins(true);
        let mut plain = filler(0, count, None, 0);
        plain[21..23].copy_from_slice(&attributes.to_be_bytes());
        let bytes = batch::pack(&batch::first(&plain).unwrap().unwrap(), plain).unwrap();
        for _ in 0..batches {
            let origin = SourceRange { from: part.next, end: part.next + i64::from(count), thinned: false };
            part.enqueue(bytes.clone(), count, origin, &share);
        }
        sent(&mut part, now).len()
    };
    let (gzip, snappy, lz4, zstd, append_time) = (1, 2, 3, 4, 8);
    assert_eq!([gzip, snappy, lz4, zstd, lz4 | append_time].map(|kind| requests(kind, 500, 1)), [1; 5]);
    assert_eq!(requests(append_time, 2, 2_000), 1);
    assert_eq!(requests(lz4, 3, 1), 3, "the mirror keeps up");
    assert_eq!(requests(lz4, 10, 2_000), SENT_MAX, "compressing them again costs more");
}

#[test]
fn batches_of_several_fetches_are_joined_and_keep_their_shares_until_they_are_acknowledged() {
    let ((mut part, now), buffer) = (running(100, &[]), Arc::new(Semaphore::new(10)));
    part.queue.set_joins(true);
    for from in 100..107 {
        let share = Arc::new(buffer.clone().try_acquire_owned().unwrap());
        part.enqueue(filler(0, 1, None, 0), 1, SourceRange { from, end: from + 1, thinned: false }, &share);
    }
    assert_eq!((sent(&mut part, now), buffer.available_permits()), (vec![100], 3));
    part.taken(100);
    assert_eq!((part.acked, part.reached, buffer.available_permits()), (107, 107, 10));
}

#[test]
fn progress_before_the_first_gap_is_saved_as_equal() {
    let (mut part, now) = running(100, &[10, 10]);
    part.saved = Some(SavedProgress {
        source_id: Uuid::nil(),
        target_id: Uuid::nil(),
        offset: 100,
        moved: None,
        first: 0,
    });
    part.leave_out(121);
    sent(&mut part, now);
    part.taken(100);
    assert_eq!(part.current_progress().map(|saved| (saved.offset, saved.moved)), Some((110, None)));
    part.taken(110);
    let saved = part.current_progress().unwrap();
    assert_eq!((saved.offset, saved.moved.map(|moved| moved.reached)), (120, Some(121)));
}

#[test]
fn after_a_failure_all_batches_are_sent_again_once_all_are_answered() {
    let (mut part, now) = running(0, &[1, 1, 1]);
    assert_eq!(sent(&mut part, now), [0, 1, 2]);
    part.again(now);
    part.taken(1);
    assert!(!part.can_send(now));
    part.again(now);
    assert!(part.can_send(now));
    assert_eq!(
        (part.acked, sent(&mut part, now)),
        (0, vec![0]),
        "the broker may have forgotten the producer"
    );
    part.taken(0);
    assert_eq!(sent(&mut part, now), [1, 2]);
    for base in 1..3 {
        part.taken(base);
    }
    assert!(part.is_idle());
    assert_eq!(part.acked, 3);
}

#[test]
fn after_answers_out_of_order_all_batches_are_sent_again() {
    let (mut part, now) = running(0, &[1, 1]);
    assert_eq!(sent(&mut part, now), [0, 1]);
    part.taken(1);
    part.taken(0);
    assert_eq!((part.acked, sent(&mut part, now)), (0, vec![0, 1]));
    part.taken(0);
    part.taken(1);
    assert!(part.is_idle() && part.acked == 2);
}

#[test]
fn behind_a_gap_the_lag_counts_offsets_of_the_source() {
    let (mut part, now) = running(100, &[10]);
    part.leave_out(111);
    let share = share();
    let origin = SourceRange { from: 111, end: 116, thinned: false };
    part.enqueue(filler(0, 5, None, 0), 5, origin, &share);
    part.note_source_end(120, now);
    assert_eq!(sent(&mut part, now), [100, 110]);
    part.taken(100);
    assert_eq!((part.acked, part.reached, part.lag(1.0, now).records), (110, 111, 9));
    part.taken(110);
    part.leave_out(120);
    assert_eq!((part.acked, part.reached, part.lag(1.0, now).records), (115, 120, 0));
    let translation = part.translation.clone().unwrap();
    let floor = |offset| translation.lock().floor(offset);
    assert_eq!([109, 110, 111, 115, 120].map(floor), [109, 110, 110, 114, 115]);
}

#[test]
fn the_lag_is_as_old_as_the_oldest_missing_record() {
    let (mut part, now) = running(0, &[10, 10]);
    let later = |seconds| now + Duration::from_secs(seconds);
    part.note_source_end(10, now);
    part.note_source_end(20, later(1));
    part.note_source_end(20, later(2));
    assert_eq!(part.lag(2.0, later(3)), MirrorLag { records: 20, bytes: 40, ms: 3_000 });
    sent(&mut part, now);
    part.taken(0);
    assert_eq!(part.lag(2.0, later(3)), MirrorLag { records: 10, bytes: 20, ms: 2_000 });
    part.taken(10);
    assert_eq!(part.lag(2.0, later(4)), MirrorLag::default());
    part.note_source_end(30, later(4));
    part.source_is_gone();
    assert_eq!(part.lag(2.0, later(9)), MirrorLag::default());
}

#[test]
fn records_that_the_source_deleted_before_they_were_copied_are_not_missing() {
    let (mut part, now) = running(0, &[]);
    part.restart(now);
    part.begins_at(990);
    part.note_source_end(1010, now);
    assert_eq!(part.lag(1.0, now).records, 20);
    part.begins_at(1010);
    assert_eq!(part.lag(1.0, now + Duration::from_secs(9)), MirrorLag::default());
}

#[test]
fn the_target_deletes_only_what_the_source_has_deleted_for_certain() {
    let (mut part, now) = running(100, &[10]);
    assert_eq!(part.deleted_before(60), None, "the source has not told its end");
    part.note_source_end(110, now);
    assert_eq!([60, 100, 101].map(|start| part.deleted_before(start)), [Some(60), Some(100), None]);
    // Behind a gap, the same record has another offset.
    part.leave_out(115);
    sent(&mut part, now);
    part.taken(100);
    part.note_source_end(115, now);
    assert_eq!([109, 112, 115].map(|start| part.deleted_before(start)), [Some(109), Some(110), Some(110)]);
    part.note_source_end(40, now);
    assert_eq!(part.deleted_before(20), None, "the source lost its end");
    part.note_source_end(115, now);
    part.catch_up = CatchUp::Incremental(116);
    assert_eq!(part.deleted_before(20), None, "the target lacks newer records");
    part.catch_up = CatchUp::Incremental(0);
    part.stop();
    assert_eq!(part.deleted_before(20), None, "the topic is left alone");
}
