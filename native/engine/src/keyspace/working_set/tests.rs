use super::turns::TURN_ROUNDS;
use super::*;

const LIMIT: u64 = MIN_LIMIT_BYTES;

/// Working sets whose fetches complete as soon as they start.
struct Scene {
    sets: Arc<WorkingSets>,
    started: Arc<Mutex<Vec<u32>>>,
}

fn wanted(hash: u32, bytes: u64, is_ahead: bool) -> Wanted {
    Wanted { item: Item { key: (0, hash), address: 8, form: Form::Record }, bytes, is_ahead }
}

impl Scene {
    fn new() -> Scene {
        Scene { sets: WorkingSets::new(0, Account::new(u64::MAX, None)), started: Arc::default() }
    }

    fn request(&self, set: &mut WorkingSet, wanted: &[Wanted], takes_turns: bool) {
        let (started, (_, hash)) = (Arc::clone(&self.started), wanted[0].item.key);
        let waiter = Box::new(move || started.lock().push(hash));
        match takes_turns {
            true => set.holder(&self.sets).add_in_turn(wanted, waiter, |waiter| waiter()),
            false => set.holder(&self.sets).add_at_once(wanted, waiter)(),
        }
    }

    fn command(&self, hash: u32, bytes: u64) -> WorkingSet {
        let mut set = WorkingSet::default();
        self.request(&mut set, &[wanted(hash, bytes, false)], true);
        set
    }

    fn started(&self) -> Vec<u32> {
        self.started.lock().clone()
    }

    fn is_pinned(&self, hash: u32) -> bool {
        self.sets.pins.keeps_value((0, hash))
    }
}

#[test]
fn fetches_wait_in_turn_and_a_large_one_runs_alone() {
    let scene = Scene::new();
    let first = scene.command(1, LIMIT / 2);
    assert_eq!(scene.sets.read_ahead_bytes(), LIMIT / 4);
    let (large, small) = (scene.command(2, 10 * LIMIT), scene.command(3, 1));
    assert_eq!((scene.started(), scene.sets.read_ahead_bytes()), (vec![1], 0));
    drop(first);
    assert_eq!(scene.started(), [1, 2]);
    drop(large);
    assert_eq!(scene.started(), [1, 2, 3]);
    assert!(scene.is_pinned(3) && !scene.is_pinned(2));
    drop(small);
    assert_eq!((scene.sets.bytes(), scene.sets.waits.load(Ordering::Relaxed)), (0, 2));
}

#[test]
fn commands_that_all_need_more_do_not_wait_for_each_other() {
    let scene = Scene::new();
    let (mut older, mut younger) = (scene.command(1, LIMIT / 2), scene.command(2, LIMIT / 2));
    scene.request(&mut younger, &[wanted(4, LIMIT, false)], true);
    scene.request(&mut older, &[wanted(3, LIMIT, false)], true);
    assert_eq!(scene.started(), [1, 2, 3]);
    drop(older);
    assert_eq!(scene.started(), [1, 2, 3, 4]);
}

#[test]
fn a_stalled_command_keeps_what_it_needs_and_loses_its_turn_and_read_ahead() {
    let (scene, mut stalled) = (Scene::new(), WorkingSet::default());
    scene.request(&mut stalled, &[wanted(1, LIMIT, false), wanted(9, 1, true)], true);
    let _next = scene.command(2, 1);
    assert!(scene.is_pinned(9) && scene.started() == [1]);
    (0..TURN_ROUNDS).for_each(|_| scene.sets.round(0));
    assert_eq!(scene.started(), [1, 2]);
    assert!(scene.is_pinned(1) && !scene.is_pinned(9));
}

#[test]
fn neither_a_blocked_thread_nor_a_closing_store_waits_for_a_turn() {
    let scene = Scene::new();
    let _sets = [scene.command(1, LIMIT), scene.command(2, LIMIT)];
    scene.request(&mut WorkingSet::default(), &[wanted(3, LIMIT, false)], false);
    assert_eq!(scene.started(), [1, 3]);
    scene.sets.stop();
    assert_eq!(scene.started(), [1, 3, 2]);
}

#[test]
fn a_command_that_keeps_fetching_the_same_record_is_counted_once() {
    let (scene, mut set) = (Scene::new(), WorkingSet::default());
    (0..100).for_each(|hash| scene.request(&mut set, &[wanted(hash, 1, false)], true));
    assert_eq!(scene.sets.stalls.load(Ordering::Relaxed), 0);
    (0..100).for_each(|_| scene.request(&mut set, &[wanted(1, 1, false)], true));
    assert_eq!(scene.sets.stalls.load(Ordering::Relaxed), 1);
}

#[test]
fn small_fetches_without_a_turn_count_toward_the_limit() {
    let scene = Scene::new();
    let fitting = (LIMIT / MAX_SMALL_BYTES) as u32;
    let sets: Vec<_> = (0..=fitting).map(|hash| scene.command(hash, MAX_SMALL_BYTES)).collect();
    assert_eq!(scene.sets.small_bytes.load(Ordering::Relaxed), LIMIT / SMALL_DIVISOR);
    assert_eq!((scene.started().len(), scene.sets.bytes()), (fitting as usize, LIMIT));
    drop(sets);
    assert_eq!((scene.started().last(), scene.sets.bytes()), (Some(&fitting), 0));
}
