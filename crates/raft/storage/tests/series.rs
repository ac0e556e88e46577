//! The time series: thinning, copies between nodes, their size, and damage.

use primacy_core::view::series::{Figure, Point, Slot};
use primacy_storage::SeriesStore;
use primacy_wire::v1;
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

const HOUR: u64 = 3_600;
const DAY: u64 = 24 * HOUR;
/// 2028-02-27T00:00:00Z.
const BEGIN: u64 = 1_835_222_400;

fn name(group: usize) -> String {
    format!("group-{group:04}")
}

/// One step of idle groups with a round trip of 40 ms, apart from the lag.
fn add(store: &mut SeriesStore, at: u64, groups: usize, lag_us: u64) {
    let [lag, round_trip, rate] = [lag_us, 40_000, 0].map(|value| Figure::new(10, value, value));
    let point = Point([lag, round_trip, rate, Figure::default()]);
    store.add(Slot::step_at(BEGIN + at), &(0..groups).map(|group| (name(group), point)).collect()).unwrap();
}

fn points(store: &mut SeriesStore, points_max: u64) -> Vec<v1::SeriesPoint> {
    let series =
        store.read(&BTreeSet::from([name(0), "unknown".to_owned()]), 0..u64::MAX, points_max).unwrap();
    assert!(series.len() <= 1);
    series.into_iter().flat_map(|series| series.points).collect()
}

/// The measured seconds, the mean and the maximum of the whole history.
fn lag(store: &mut SeriesStore) -> Option<(u64, u64, u64)> {
    points(store, 1).first()?.lag_us.map(|lag| (lag.measured_seconds, lag.mean, lag.max))
}

/// Returns the number of frames that were sent.
fn copy(from: &mut SeriesStore, to: &mut SeriesStore) -> usize {
    let page = from.offer(&to.wanted(0).unwrap()).unwrap();
    to.take(&page.frames).unwrap();
    page.frames.len() + if page.more { copy(from, to) } else { 0 }
}

fn files(dir: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    paths.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

fn size(dir: &Path) -> u64 {
    files(dir).iter().map(|file| file.metadata().unwrap().len()).sum()
}

#[test]
fn thinning_keeps_the_mean_and_the_peak_until_the_series_are_too_old() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = SeriesStore::new(dir.path());
    (0..60).for_each(|step| add(&mut store, 10 * step, 2, if step == 7 { 61_000 } else { 1_000 }));
    for (age, frames) in [(HOUR, 60), (2 * HOUR, 2), (2 * DAY, 1), (90 * DAY, 1), (1_095 * DAY, 1)] {
        store.thin(BEGIN + age).unwrap();
        drop(store);
        store = SeriesStore::new(dir.path());
        assert_eq!((points(&mut store, 1_000).len(), lag(&mut store)), (frames, Some((600, 2_000, 61_000))));
    }
    store.thin(BEGIN + 1_103 * DAY).unwrap();
    assert_eq!(lag(&mut store), None);
}

/// Commit 9a95119 wrote the sample: three times five minutes with a lag of 1, 2 and 6 ms, thinned to frames of each length.
#[test]
fn series_of_version_0_4_open() {
    let dir = crate::common::sample("series");
    let mut store = SeriesStore::new(dir.path());
    assert_eq!((points(&mut store, 1_000).len(), lag(&mut store)), (5, Some((900, 3_000, 6_000))));
}

#[test]
fn a_gate_latency_stays_with_its_group_when_frames_without_any_are_joined_to_it() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = SeriesStore::new(dir.path());
    add(&mut store, 0, 2, 0);
    let busy = [(name(0), Point::default()), (name(1), Point([Figure::new(10, 300, 900); 4]))];
    store.add(Slot::step_at(BEGIN + 10), &busy.into()).unwrap();
    store.thin(BEGIN + 2 * HOUR).unwrap();
    let read = store.read(&[name(0), name(1)].into(), 0..u64::MAX, 1).unwrap();
    assert_eq!([0, 1].map(|at| read[at].points[0].gate_latency_us.map(|gate| gate.mean)), [None, Some(300)]);
}

#[test]
fn a_read_has_the_period_and_the_points_that_were_asked_for() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = SeriesStore::new(dir.path());
    (0..30).for_each(|step| add(&mut store, 10 * step, 1 + step as usize / 20, step));
    assert_eq!([1, 7, 30, 99].map(|most| points(&mut store, most).len()), [1, 7, 30, 30]);
    let read = store.read(&[name(0), name(1)].into(), BEGIN + 185..BEGIN + 220, 99).unwrap();
    let lags = |series: &v1::GroupSeries| series.points.iter().map(|p| p.lag_us.unwrap().max).collect();
    assert_eq!(read.iter().map(lags).collect::<Vec<Vec<_>>>(), [vec![18, 19, 20, 21], vec![20, 21]]);
}

#[test]
fn nodes_that_led_in_turn_get_the_whole_history_and_nothing_counts_twice() {
    let dirs = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let [mut a, mut b, mut new] = dirs.each_ref().map(|dir| SeriesStore::new(dir.path()));
    (0..20).for_each(|step| add(&mut a, 10 * step, 1, 1_000));
    (20..40).for_each(|step| add(&mut b, 10 * step, 1, 3_000));
    assert_eq!([copy(&mut a, &mut b), copy(&mut b, &mut a), copy(&mut a, &mut b)], [20, 20, 0]);
    a.thin(BEGIN + 2 * HOUR).unwrap();
    assert_eq!([copy(&mut a, &mut b), copy(&mut b, &mut a)], [0, 0], "one clock is ahead");
    assert_eq!([copy(&mut a, &mut new), copy(&mut b, &mut new)], [2, 0]);
    let span = Some(v1::SeriesSpan { from_seconds: BEGIN + HOUR, seconds: 10, measured_seconds: 10 });
    new.take(&[
        v1::SeriesFrame::default(),
        v1::SeriesFrame { span, groups: name(0), values: vec![1], gate_values: vec![] },
    ])
    .unwrap();
    assert_eq!([&mut a, &mut b, &mut new].map(lag), [Some((400, 2_000, 3_000)); 3]);
}

#[test]
fn the_files_of_1000_groups_shrink_when_their_frames_are_joined() {
    let (dir, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let mut store = SeriesStore::new(dir.path());
    (0..150).for_each(|step| add(&mut store, 10 * step, 1_000, 0));
    let page = store.offer(&v1::CopySeriesRequest::default()).unwrap();
    assert!(page.more && prost::Message::encoded_len(&page.frames[0]) < 25_000);
    assert_eq!(copy(&mut store, &mut SeriesStore::new(other.path())), 150);
    store.thin(BEGIN + 2 * DAY).unwrap();
    assert!(size(dir.path()) < 4_400_000, "{} bytes", size(dir.path()));
    assert_eq!(lag(&mut store), Some((1_500, 0, 0)));
}

#[test]
fn damaged_series_show_no_wrong_figure_and_are_copied_again() {
    let whole = tempfile::tempdir().unwrap();
    let mut peer = SeriesStore::new(whole.path());
    (0..20).for_each(|step| add(&mut peer, 10 * step, 20, 7_000));
    let damages: [fn(&Path); 5] = [
        |dir| fs::remove_dir_all(dir).unwrap(),
        |dir| fs::write(dir.join("opening"), "").unwrap(),
        |dir| files(dir).iter().for_each(|file| fs::write(file, [0xa5; 9_000]).unwrap()),
        |dir| fs::File::options().write(true).open(dir.join("db/db")).unwrap().set_len(3_000).unwrap(),
        |dir| {
            let mut bytes = fs::read(dir.join("db/db")).unwrap();
            bytes.iter_mut().skip(2_000).step_by(1_500).for_each(|byte| *byte ^= 0x10);
            fs::write(dir.join("db/db"), bytes).unwrap();
        },
    ];
    for damage in damages {
        let dir = tempfile::tempdir().unwrap();
        copy(&mut peer, &mut SeriesStore::new(dir.path()));
        damage(&dir.path().join("series"));
        let mut store = SeriesStore::new(dir.path());
        if let Err(error) = store.wanted(0) {
            assert!(error.to_string().contains("cannot keep the time series"), "{error}");
        }
        assert!(lag(&mut store).is_none_or(|(seconds, mean, _)| seconds < 200 && mean == 7_000));
        copy(&mut peer, &mut store);
        assert_eq!(lag(&mut store), Some((200, 7_000, 7_000)));
    }
}
