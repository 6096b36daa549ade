use ferric_runtime::{sim, thread, time};

use super::*;

const MIB: u64 = 1 << 20;
const BUDGET: u64 = 100 * MIB;

fn ask(purpose: Purpose, mebibytes: u64) -> Option<Shortage> {
    let (is_granted, shortage) =
        with_refusals(Refusable::Everything, || grant(purpose, mebibytes * MIB));
    assert_eq!(is_granted, shortage.is_none());
    shortage
}

fn charge(account: &Arc<Account>, purpose: Purpose, mebibytes: u64) -> Charge {
    let mut charge = Charge::new(purpose);
    charge.set(account, mebibytes * MIB);
    charge
}

#[test]
fn the_parts_of_a_command_share_one_limit_and_end_with_it() {
    let account = Account::new(BUDGET, None);
    let work = Work::begin(&account, 0);
    assert_eq!(ask(Purpose::Writes, 70), None);
    assert_eq!(ask(Purpose::Replies, 70), Some(Shortage::TooLarge));
    assert_eq!(account.total(), 70 * MIB);
    drop(work);
    assert_eq!((account.total(), account.refusals()), (0, 1));
}

fn finish_wait(work: &mut Work) {
    while !work.wait() {}
}

#[test]
fn the_caches_give_way_before_memory_is_granted() {
    let account = Account::new(BUDGET, None);
    account.note_round(BUDGET, 0, BUDGET);
    let mut work = Work::begin(&account, 0);
    assert_eq!(ask(Purpose::Replies, 20), Some(Shortage::Temporary));
    finish_wait(&mut work);
    assert!(account.settle() > 50 * MIB);
    assert_eq!(ask(Purpose::Replies, 50), None);
}

#[test]
fn a_reservation_does_not_cover_what_a_query_has_taken_since() {
    let account = Account::new(BUDGET, None);
    account.note_round(BUDGET, 0, BUDGET);
    let mut work = Work::begin(&account, 0);
    assert_eq!(ask(Purpose::Replies, 40), Some(Shortage::Temporary));
    finish_wait(&mut work);
    assert_eq!(account.bytes(Purpose::Reserved), 120 * MIB);
    account.set(Purpose::Search, 60 * MIB);
    assert_eq!(ask(Purpose::Replies, 60), None);
    assert_eq!(ask(Purpose::Replies, 100), Some(Shortage::TooLarge));
}

#[test]
fn a_command_that_always_loses_its_reservation_is_refused_after_a_few_runs() {
    let account = Account::new(BUDGET, None);
    let mut work = Work::begin(&account, 0);
    let mut runs = 0;
    loop {
        runs += 1;
        let other = charge(&account, Purpose::Copies, 40);
        account.set(Purpose::Search, 40 * MIB);
        if ask(Purpose::Replies, 70) != Some(Shortage::Temporary) {
            break;
        }
        account.set(Purpose::Search, 0);
        drop(other);
        finish_wait(&mut work);
    }
    assert_eq!((work.shortage(), runs), (Some(Shortage::Crowded), 17));
}

#[test]
fn only_what_other_commands_have_allocated_stops_a_query() {
    let account = Account::new(BUDGET, None);
    let _work = Work::begin(&account, 0);
    assert_eq!(ask(Purpose::Scripts, 70), None);
    let _ignored = [Purpose::Reserved, Purpose::Clients].map(|it| charge(&account, it, 70));
    assert!(account.can_spare(60 * MIB));
    let _other = charge(&account, Purpose::Copies, 70);
    assert!(account.can_spare(50 * MIB) && !account.can_spare(60 * MIB));
}

#[test]
fn a_command_that_may_have_written_is_charged_but_not_denied() {
    let account = Account::new(BUDGET, None);
    let _work = Work::begin(&account, 0);
    let granted = with_refusals(Refusable::Copies, || grant(Purpose::Replies, 2 * BUDGET));
    assert_eq!((granted, account.total()), ((true, None), 2 * BUDGET));
}

#[test]
fn one_value_may_exceed_the_budget_but_not_the_container() {
    for (available, expected) in [(None, None), (Some(2 * BUDGET), Some(Shortage::TooLarge))] {
        let account = Account::new(BUDGET, available);
        let mut work = Work::begin(&account, 0);
        note_value(300 << 20);
        if ask(Purpose::Replies, 300) == Some(Shortage::Temporary) {
            finish_wait(&mut work);
        }
        assert_eq!(ask(Purpose::Replies, 300), expected);
    }
}

#[test]
fn clients_that_do_not_read_stop_others_only_if_the_container_is_full() {
    for (available, expected) in [(None, None), (Some(2 * BUDGET), Some(Shortage::Crowded))] {
        sim::run(1, move || {
            let account = Account::new(BUDGET, available);
            let _unread = charge(&account, Purpose::Clients, 220);
            let mut work = Work::begin(&account, 0);
            assert_eq!(ask(Purpose::Replies, 1), None);
            assert_eq!(ask(Purpose::Replies, 20), Some(Shortage::Temporary));
            finish_wait(&mut work);
            assert_eq!(ask(Purpose::Replies, 20), expected);
        });
    }
}

#[test]
fn a_charge_moves_to_the_account_of_a_reopened_store() {
    let [old, new] = [(); 2].map(|()| Account::new(BUDGET, None));
    let mut charge = charge(&old, Purpose::Clients, 5);
    charge.set(&new, MIB);
    assert_eq!((old.total(), new.total()), (0, MIB));
}

#[test]
fn a_reservation_gives_way_when_others_have_exhausted_the_process() {
    for (others, expected) in [(0, None), (10, Some(Shortage::Crowded))] {
        let account = Account::new(BUDGET, None);
        account.measure_with(Arc::new(|| 100 * MIB));
        let _unread = charge(&account, Purpose::Clients, others);
        let mut work = Work::begin(&account, 0);
        assert_eq!(ask(Purpose::Replies, 70), Some(Shortage::Temporary));
        while ask(Purpose::Replies, 70) == Some(Shortage::Temporary) {
            finish_wait(&mut work);
        }
        assert_eq!(work.shortage(), expected);
    }
}

#[test]
fn a_command_that_is_alone_is_refused_before_the_process_is_killed() {
    let account = Account::new(BUDGET, None);
    account.measure_with(Arc::new(|| 15 * MIB));
    let mut work = Work::begin(&account, 0);
    assert_eq!(ask(Purpose::Replies, 4), None);
    while ask(Purpose::Replies, 10) == Some(Shortage::Temporary) {
        finish_wait(&mut work);
    }
    assert_eq!(work.shortage(), Some(Shortage::Crowded));
}

#[test]
fn a_transaction_is_stopped_while_the_process_still_has_the_memory_for_its_commit() {
    let stopped_at = |purpose| {
        let (account, _) = measured(60);
        let _work = Work::begin(&account, 0);
        (1..50).find(|mebibytes| ask(purpose, *mebibytes).is_some())
    };
    assert_eq!(stopped_at(Purpose::Replies), None);
    assert!(stopped_at(Purpose::Writes).is_some_and(|mebibytes| mebibytes > 30));
}

#[test]
fn a_second_buffer_is_refused_below_the_peak_of_the_first_if_its_memory_is_gone() {
    static FREE: AtomicU64 = AtomicU64::new(120 * MIB);
    let account = Account::new(BUDGET, None);
    account.measure_with(Arc::new(|| FREE.load(Relaxed)));
    let _work = Work::begin(&account, 0);
    assert_eq!(ask(Purpose::Copies, 40), None);
    FREE.store(15 * MIB, Relaxed);
    assert_eq!((1..10).find_map(|mib| ask(Purpose::Copies, mib)), Some(Shortage::Temporary));
}

#[test]
fn a_round_notices_memory_that_another_process_has_taken() {
    static FREE: AtomicU64 = AtomicU64::new(0);
    let account = Account::new(BUDGET, None);
    account.measure_with(Arc::new(|| FREE.load(Relaxed)));
    let pressures = [1_000, 39, 19, 40].map(|free| {
        FREE.store(free * MIB, Relaxed);
        account.note_round(BUDGET, 0, 0);
        account.pressure(0)
    });
    assert_eq!(pressures, [Pressure::Normal, Pressure::High, Pressure::Critical, Pressure::Normal]);
}

#[test]
fn the_heap_is_trimmed_only_while_the_process_grows_near_its_limit() {
    static FREE: AtomicU64 = AtomicU64::new(0);
    static TRIMS: AtomicU64 = AtomicU64::new(0);
    let trim = || _ = TRIMS.fetch_add(1, Relaxed);
    let gauge = Gauge::new(Arc::new(|| FREE.load(Relaxed)), trim, BUDGET);
    let trims = [150, 100, 36, 36, 26].map(|free| {
        FREE.store(free * MIB, Relaxed);
        (0..20).for_each(|_| gauge.note_change(0, MIB));
        TRIMS.swap(0, Relaxed)
    });
    assert_eq!(trims, [0, 0, 1, 0, 1]);
}

/// An account whose process has the returned number of bytes free.
fn measured(free_mebibytes: u64) -> (Arc<Account>, Arc<AtomicU64>) {
    let account = Account::new(BUDGET, None);
    let free = Arc::new(AtomicU64::new(free_mebibytes * MIB));
    let read = Arc::clone(&free);
    account.measure_with(Arc::new(move || read.load(Relaxed)));
    (account, free)
}

#[test]
fn background_work_waits_in_turn_while_the_caches_give_way_to_the_first() {
    sim::run(1, || {
        let (account, free) = measured(30);
        let granted = Arc::new(AtomicU64::new(0));
        let waiters = [40, 5].map(|mebibytes| {
            let (account, granted) = (Arc::clone(&account), Arc::clone(&granted));
            let waiter = thread::spawn(move || {
                let mut charge = Charge::new(Purpose::Transfers);
                charge.reserve(&account, mebibytes * MIB, &|| false).expect("granted");
                granted.fetch_add(1, Relaxed)
            });
            thread::sleep(Duration::from_secs(2));
            waiter
        });
        assert_eq!((granted.load(Relaxed), account.settle()), (0, 40 * MIB - SMALL_WORK_BYTES));
        free.store(60 * MIB, Relaxed);
        assert_eq!(waiters.map(|waiter| waiter.join().expect("joined")), [0, 1]);
        assert_eq!(account.total(), 0);
    });
}

#[test]
fn background_work_gets_half_of_the_reserve_at_last_and_is_denied_more() {
    sim::run(1, || {
        let (account, _free) = measured(25);
        let mut charge = Charge::new(Purpose::Transfers);
        assert!(charge.reserve(&account, 15 * MIB, &|| true).is_err());
        assert!(charge.reserve(&account, 16 * MIB, &|| false).is_err());
        assert_eq!(account.total(), 0);
        assert_eq!(charge.reserve(&account, 15 * MIB, &|| false), Ok(()));
        assert_eq!(account.total(), 15 * MIB);
    });
}

#[test]
fn growing_work_is_stopped_for_good_before_it_takes_the_reserve() {
    sim::run(1, || {
        let (account, free) = measured(31);
        let check = account.growth_check(10 * MIB);
        let outcomes = [31, 29, 100].map(|mebibytes| {
            free.store(mebibytes * MIB, Relaxed);
            thread::sleep(Duration::from_secs(1));
            check().is_ok()
        });
        assert_eq!(outcomes, [true, false, false]);
    });
}

#[test]
fn records_for_stalled_peers_get_a_quarter_of_the_budget_but_one_may_take_more() {
    sim::run(1, || {
        let (account, _free) = measured(u64::MAX / MIB / 2);
        let hold = |bytes| HeldRecord::reserve(&account, bytes, &|| false).ok();
        let held: Vec<HeldRecord> = (0..8).filter_map(|_| hold(BUDGET / 10)).collect();
        assert_eq!((held.len(), account.bytes(Purpose::Transfers)), (2, BUDGET / 10 * 2));
        drop(held);
        assert!(hold(BUDGET).is_some());
    });
}

#[test]
fn the_caches_give_way_to_the_threads_of_a_compaction() {
    let account = Account::new(BUDGET, None);
    let _threads = charge(&account, Purpose::Compaction, 12);
    assert_eq!(account.settle(), 12 * MIB - SMALL_WORK_BYTES);
}

/// Twelve threads each try to take 3 MiB of the 21 that a large request has left, and keep them for
/// a while. Returns the least memory that was free.
fn least_free_beside_small_work(run: fn(&Arc<Account>, &dyn Fn())) -> u64 {
    let (account, free) = measured(21);
    let _large = charge(&account, Purpose::Scripts, 60);
    let least = Arc::new(AtomicU64::new(u64::MAX));
    let threads = [(); 12].map(|()| {
        let (account, free, least) = (Arc::clone(&account), Arc::clone(&free), Arc::clone(&least));
        thread::spawn(move || {
            run(&account, &|| {
                least.fetch_min(free.fetch_sub(3 * MIB, Relaxed).saturating_sub(3 * MIB), Relaxed);
                thread::sleep(Duration::from_millis(100));
                free.fetch_add(3 * MIB, Relaxed);
            });
        })
    });
    threads.into_iter().for_each(|thread| thread.join().expect("no panic"));
    least.load(Relaxed)
}

#[test]
fn small_commands_take_turns_before_they_use_up_the_reserve() {
    sim::run(1, || {
        let least = least_free_beside_small_work(|account, allocate| {
            let mut work = Work::begin(account, 0);
            while let Some(shortage) = ask(Purpose::Replies, 3) {
                assert_eq!(shortage, Shortage::Temporary);
                finish_wait(&mut work);
            }
            allocate();
        });
        assert_eq!(least, 12 * MIB);
    });
}

#[test]
fn small_buffers_take_turns_before_they_use_up_the_reserve() {
    sim::run(1, || {
        let least = least_free_beside_small_work(|account, allocate| {
            let mut charge = Charge::new(Purpose::Transfers);
            charge.reserve(account, 3 * MIB, &|| false).expect("granted");
            allocate();
        });
        assert_eq!(least, 12 * MIB);
    });
}

#[test]
fn small_work_waits_a_second_for_others_and_only_a_command_is_then_refused() {
    let cases = [(0, None, Duration::ZERO), (60, Some(Shortage::Crowded), MAX_SMALL_WAIT)];
    for (others, expected, wait) in cases {
        sim::run(1, move || {
            let (account, _free) = measured(8);
            let _unread = charge(&account, Purpose::Clients, others);
            let began = time::now();
            for bytes in [STEP_BYTES - 1, MIB] {
                assert_eq!(
                    Charge::new(Purpose::Transfers).reserve(&account, bytes, &|| false),
                    Ok(())
                );
            }
            assert_eq!(time::since(began).as_secs(), wait.as_secs());
            let mut work = Work::begin(&account, 0);
            while ask(Purpose::Replies, 1) == Some(Shortage::Temporary) {
                finish_wait(&mut work);
            }
            assert_eq!(work.shortage(), expected);
            assert_eq!(time::since(began).as_secs_f64().round(), 2.0 * wait.as_secs_f64());
        });
    }
}

#[test]
fn small_work_that_loses_the_memory_in_each_attempt_is_refused_within_seconds() {
    sim::run(1, || {
        let (account, free) = measured(8);
        let _unread = charge(&account, Purpose::Clients, 60);
        let (mut work, began) = (Work::begin(&account, 0), time::now());
        while ask(Purpose::Replies, 1) == Some(Shortage::Temporary) {
            free.store(16 * MIB, Relaxed);
            finish_wait(&mut work);
            // While it waits for the caches, another command takes the memory again.
            thread::sleep(Duration::from_millis(300));
            free.store(8 * MIB, Relaxed);
        }
        assert_eq!(work.shortage(), Some(Shortage::Crowded));
        assert_eq!(time::since(began).as_secs(), 1);
    });
}

#[test]
fn the_time_in_the_queue_for_a_thread_counts_as_a_wait_for_memory() {
    for (queued_s, waits_s) in [(0, 10.0), (7, 3.0), (60, 0.0)] {
        sim::run(1, move || {
            let account = Account::new(BUDGET, Some(2 * BUDGET));
            let _unread = charge(&account, Purpose::Clients, 220);
            let mut work = Work::begin(&account, 0);
            work.note_queue_time(Duration::from_secs(queued_s));
            let began = time::now();
            while ask(Purpose::Replies, 20) == Some(Shortage::Temporary) {
                finish_wait(&mut work);
            }
            assert_eq!(work.shortage(), Some(Shortage::Crowded));
            assert_eq!(time::since(began).as_secs_f64().round(), waits_s);
        });
    }
}

#[test]
fn a_command_keeps_its_thread_only_while_it_waits_for_other_commands() {
    for (holder, is_kept, waits_ms) in
        [(Purpose::Clients, false, 50), (Purpose::Copies, true, 10_000)]
    {
        sim::run(1, move || {
            let account = Account::new(BUDGET, Some(2 * BUDGET));
            let _held = charge(&account, holder, 220);
            let (mut work, began) = (Work::begin(&account, 0), time::now());
            assert_eq!(ask(Purpose::Replies, 20), Some(Shortage::Temporary));
            assert_eq!((work.wait(), time::since(began).as_millis()), (is_kept, waits_ms));
        });
    }
}

#[test]
fn uploads_get_no_share_of_the_reserve() {
    let shares = [21, 19].map(|mebibytes| measured(mebibytes).0.free_input_share());
    assert_eq!(shares, [31 * MIB, 0]);
}

#[test]
fn a_budget_gives_way_to_promises_and_returns_only_into_free_memory() {
    static FREE: AtomicU64 = AtomicU64::new(30 * MIB);
    let account = Account::new(64 * MIB, Some(80 * MIB));
    account.measure_with(Arc::new(|| FREE.load(Relaxed)));
    let round = |change_mib: i64, free_mib| {
        FREE.store(free_mib * MIB, Relaxed);
        account.promise(change_mib << 20);
        account.note_round(64 * MIB, 0, 16 * MIB);
        account.budget_beside_promises(64 * MIB, 16 * MIB).map(|bytes| bytes / MIB)
    };
    assert_eq!([round(40, 30), round(20, 30), round(60, 30)], [None, Some(44), Some(16)]);
    assert_eq!([round(-120, 30), round(0, 50), round(0, 30)], [Some(16), Some(26), Some(26)]);
    assert_eq!([round(0, 88), round(0, 30)], [None, None]);
}
