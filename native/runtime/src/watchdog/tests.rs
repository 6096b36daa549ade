//! These use real threads, and call the watchdog in place of a timer.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

use super::record::{Sample, sample_all};
use super::*;
use crate::channel::recv;
use crate::sync::{Condvar, Mutex, RwLock};
use crate::thread::{Builder, JoinHandle};

const INTERVAL: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout for loops, which really use that much processor time.
#[cfg(target_os = "linux")]
const LOOP_TIMEOUT: Duration = Duration::from_millis(50);
const MAX_WAIT: Duration = Duration::from_secs(120);

struct Shard;

/// The threads of one test. Others of the process are left out.
struct Scene {
    name: &'static str,
    watchdog: Watchdog,
    /// Threads wait for these to be dropped.
    gates: Vec<Sender<()>>,
    is_over: Arc<AtomicBool>,
    threads: Vec<JoinHandle<()>>,
}

impl Scene {
    fn new(name: &'static str, timeout: Duration) -> Scene {
        let watchdog = Watchdog::new(timeout, |index| ["get", "spop"][index]);
        Scene { name, watchdog, gates: Vec::new(), is_over: Arc::default(), threads: Vec::new() }
    }

    /// Starts a thread, which gets a channel that closes at the end of the test.
    fn start(&mut self, role: &str, run: impl FnOnce(Receiver<()>) + Send + 'static) {
        let (gate, end) = channel();
        self.gates.push(gate);
        let thread = Builder::named(format!("{}-{role}", self.name));
        self.threads.push(thread.spawn(move || run(end)).unwrap());
    }

    /// Starts a thread that repeats `step` inside a command.
    #[cfg(target_os = "linux")]
    fn start_loop(&mut self, role: &str, step: impl Fn(&AtomicBool) + Send + 'static) {
        let is_over = Arc::clone(&self.is_over);
        self.start(role, move |_| {
            let _command = command(1);
            while !is_over.load(Ordering::Relaxed) {
                step(&is_over);
            }
        });
    }

    fn samples(&self) -> Vec<Sample> {
        let is_own = |it: &Sample| it.name.as_ref().is_some_and(|name| name.starts_with(self.name));
        sample_all().into_iter().filter(is_own).collect()
    }

    fn await_thread(&self, role: &str, condition: impl Fn(&Sample) -> bool) {
        let name = Some(format!("{}-{role}", self.name));
        let deadline = Instant::now() + MAX_WAIT;
        while !self.samples().iter().any(|it| it.name == name && condition(it)) {
            assert!(Instant::now() < deadline, "{role} has not got there");
            std::thread::yield_now();
        }
    }

    fn await_rest(&self, role: &str) {
        self.await_thread(role, |it| it.wait.is_some() && !it.is_blocked());
    }

    #[cfg(target_os = "linux")]
    fn await_processor_time(&self, role: &str, time: Duration) {
        self.await_thread(role, |it| it.has_task() && it.processor_time >= Some(time));
    }

    fn check(&mut self) -> Option<String> {
        self.watchdog.judge(self.samples(), INTERVAL).map(|lines| lines.join("\n"))
    }

    /// The report after the timeout. There must be none before it.
    fn report_after_timeout(&mut self) -> String {
        for _ in 0..TIMEOUT.as_secs() {
            assert_eq!(self.check(), None);
        }
        self.check().expect("a report")
    }

    /// The report after the only thread has used the processor for the timeout of loops.
    #[cfg(target_os = "linux")]
    fn report_after_computing(&mut self, role: &str) -> Option<String> {
        self.check();
        let used = self.samples()[0].processor_time.unwrap();
        self.await_thread(role, |it| it.processor_time >= Some(used + LOOP_TIMEOUT));
        self.check()
    }

    fn assert_silence(&mut self) {
        for _ in 0..10 * TIMEOUT.as_secs() {
            assert_eq!(self.check(), None);
        }
    }

    fn end(&mut self) {
        self.is_over.store(true, Ordering::Relaxed);
        self.gates.clear();
        self.threads.drain(..).for_each(|thread| thread.join().unwrap());
    }

    /// Lets a holder do `meanwhile` with the lock, and then starts a command that waits for it.
    fn hold(&mut self, lock: RwLock<Shard>, meanwhile: fn(Receiver<()>)) {
        let lock = Arc::new(lock);
        let (holders, (has_locked, locked)) = (Arc::clone(&lock), channel());
        self.start("holder", move |end| {
            let _command = command(1);
            let _guard = holders.write();
            has_locked.send(()).unwrap();
            meanwhile(end);
        });
        locked.recv().unwrap();
        self.start("waiter", move |_| {
            let _command = command(0);
            drop(lock.read());
        });
        self.await_thread("waiter", Sample::is_blocked);
    }

    fn start_waiting_for_keys(&mut self, role: &str) {
        self.start(role, |end| {
            let _command = command(0);
            let _waiting = waiting_for("reserved keys");
            _ = recv(&end);
        });
        self.await_thread(role, Sample::is_blocked);
    }
}

impl Drop for Scene {
    fn drop(&mut self) {
        self.end();
    }
}

/// Blocks where the runtime does not see it, as a call to a hung disk does.
fn system_call(end: Receiver<()>) {
    _ = end.recv();
}

fn sleep(end: Receiver<()>) {
    _ = recv(&end);
}

#[test]
fn a_cycle_of_locks_is_reported_with_each_holder() {
    let mut scene = Scene::new("cycle", TIMEOUT);
    let locks = Arc::new((Mutex::new(0u8), Mutex::new(Shard)));
    let both_have_one = Arc::new(std::sync::Barrier::new(2));
    let (own, barrier) = (Arc::clone(&locks), Arc::clone(&both_have_one));
    // A deadlock never ends, so these threads are not joined.
    scene.start("first", move |_| {
        let _command = command(1);
        let _guard = own.0.lock();
        barrier.wait();
        drop(own.1.lock());
    });
    scene.start("second", move |_| {
        let _guard = locks.1.lock();
        both_have_one.wait();
        drop(locks.0.lock());
    });
    scene.threads.clear();
    scene.await_thread("first", Sample::is_blocked);
    scene.await_thread("second", Sample::is_blocked);
    // Work elsewhere does not excuse a cycle.
    scene.start("other", |end| {
        let _job = job("writing the log");
        system_call(end);
    });
    scene.await_thread("other", Sample::has_task);

    let report = scene.report_after_timeout();
    let line = |name| report.lines().find(|line| line.starts_with(name)).unwrap();
    assert!(line("cycle-first").contains("waits for the lock of Shard, held by cycle-second"));
    assert!(line("cycle-second").contains("the lock of u8, held by cycle-first"), "{report}");
    assert!(line("cycle-second").contains("running SPOP"), "{report}");
    assert!(line("cycle-first").contains(file!()), "{report}");
}

#[test]
fn a_holder_that_sleeps_with_a_brief_lock_is_reported_until_it_continues() {
    let mut scene = Scene::new("sleeper", TIMEOUT);
    scene.hold(RwLock::brief(Shard), sleep);
    scene.await_rest("holder");
    let report = scene.report_after_timeout();
    assert!(report.starts_with("sleeper-holder") && report.contains("sleeps at"), "{report}");
    assert!(report.contains("held by sleeper-holder"), "{report}");
    scene.end();
    assert_eq!(scene.check(), None);
}

#[test]
fn a_holder_may_sleep_with_any_other_lock() {
    let mut scene = Scene::new("throttled", TIMEOUT);
    scene.hold(RwLock::new(Shard), sleep);
    scene.await_rest("holder");
    scene.assert_silence();
}

#[test]
fn a_holder_in_a_system_call_is_not_stuck() {
    let mut scene = Scene::new("disk", TIMEOUT);
    scene.hold(RwLock::brief(Shard), system_call);
    scene.assert_silence();
}

#[test]
fn a_reader_that_locks_again_behind_a_writer_is_reported() {
    let mut scene = Scene::new("recursive", TIMEOUT);
    let lock = Arc::new(RwLock::brief(Shard));
    let readers = Arc::clone(&lock);
    scene.start("reader", move |again| {
        let _guard = readers.read();
        _ = recv(&again);
        drop(readers.read());
    });
    scene.await_rest("reader");
    let writers = Arc::clone(&lock);
    scene.start("writer", move |_| drop(writers.write()));
    scene.await_thread("writer", |it| it.is_blocked() && lock.is_locked_exclusive());
    scene.gates.clear();
    scene.threads.clear();
    scene.await_thread("reader", Sample::is_blocked);
    // This one may be waiting for a value whose loader needs the lock.
    scene.start("transaction", |end| {
        let _command = command(0);
        sleep(end);
    });
    scene.await_rest("transaction");
    assert!(scene.report_after_timeout().contains("the last to take it was recursive-reader"));
}

#[test]
fn a_mutex_that_a_condition_variable_has_returned_is_not_taken_for_a_cycle() {
    let mut scene = Scene::new("woken", TIMEOUT);
    let shared = Arc::new((Mutex::new(false), Condvar::new()));
    let own = Arc::clone(&shared);
    scene.start("holder", move |end| {
        let mut is_woken = own.0.lock();
        own.1.wait_while(&mut is_woken, |is_woken| !*is_woken);
        system_call(end);
    });
    scene.await_rest("holder");
    scene.start("waiter", move |again| {
        *shared.0.lock() = true;
        shared.1.notify_one();
        _ = recv(&again);
        drop(shared.0.lock());
    });
    scene.await_thread("holder", |it| it.reacquired != 0);
    scene.gates.pop();
    scene.await_thread("waiter", Sample::is_blocked);
    scene.assert_silence();
}

#[test]
fn threads_that_only_wait_for_each_other_are_reported() {
    let mut scene = Scene::new("mutual", TIMEOUT);
    scene.start_waiting_for_keys("first");
    scene.start_waiting_for_keys("second");
    scene.start("idle", sleep);
    scene.await_rest("idle");
    let report = scene.report_after_timeout();
    assert_eq!(report.matches("running GET) waits for reserved keys at").count(), 2, "{report}");
    assert!(!report.contains("idle"), "{report}");
}

#[test]
fn a_wait_for_a_job_that_waits_for_the_disk_is_not_stuck() {
    for (name, wait) in [("hung", system_call as fn(_)), ("full", sleep)] {
        let mut scene = Scene::new(name, TIMEOUT);
        scene.start_waiting_for_keys("waiter");
        scene.start("converter", move |end| {
            let _job = job("converting a value");
            wait(end);
        });
        scene.await_thread("converter", Sample::has_task);
        scene.assert_silence();
    }
}

#[test]
fn short_commands_of_other_clients_do_not_hide_a_stuck_one() {
    let mut scene = Scene::new("busy", TIMEOUT);
    scene.start_waiting_for_keys("waiter");
    let (next, asked) = channel();
    scene.start("loop", move |_| {
        let mut _command = None;
        while let Ok(has_begun) = asked.recv() {
            _command = None;
            _command = Some(command(0));
            Sender::send(&has_begun, ()).unwrap();
        }
    });
    let reports = (0..=TIMEOUT.as_secs()).map(|_| {
        let (has_begun, begun) = channel();
        next.send(has_begun).unwrap();
        begun.recv().unwrap();
        scene.check()
    });
    assert!(reports.flatten().next().is_some());
    drop(next);
}

#[cfg(target_os = "linux")]
#[test]
fn an_endless_loop_is_reported_by_its_processor_time() {
    let mut scene = Scene::new("endless", LOOP_TIMEOUT);
    scene.start_loop("worker", |_| std::hint::spin_loop());
    scene.await_processor_time("worker", Duration::ZERO);
    let report = scene.report_after_computing("worker").expect("a report");
    assert!(report.contains("running SPOP) has computed for"), "{report}");
}

#[cfg(target_os = "linux")]
#[test]
fn a_long_command_that_advances_or_is_finite_is_not_stuck() {
    let mut scene = Scene::new("long", LOOP_TIMEOUT);
    scene.start_loop("scan", |_| progress());
    scene.start_loop("sort", |is_over| finite(|| while !is_over.load(Ordering::Relaxed) {}));
    for round in 1..=3 {
        scene.await_processor_time("scan", round * 2 * LOOP_TIMEOUT);
        scene.await_processor_time("sort", round * 2 * LOOP_TIMEOUT);
        assert_eq!(scene.check(), None);
    }
}

#[cfg(target_os = "linux")]
#[test]
fn a_command_may_compute_for_as_long_as_it_has_announced_but_not_the_next_one() {
    let mut scene = Scene::new("announced", LOOP_TIMEOUT);
    let is_first_over = Arc::new(AtomicBool::new(false));
    let (is_over, own) = (Arc::clone(&scene.is_over), Arc::clone(&is_first_over));
    scene.start("worker", move |_| {
        let first = command(0);
        expect_work(MAX_WAIT);
        while !own.load(Ordering::Relaxed) && !is_over.load(Ordering::Relaxed) {}
        drop(first);
        // A script's command is watched, although the script is not.
        let _script = command(0);
        finite(|| {
            let _second = command(1);
            while !is_over.load(Ordering::Relaxed) {}
        });
    });
    scene.await_thread("worker", |it| it.expected == MAX_WAIT);
    assert_eq!(scene.report_after_computing("worker"), None);
    is_first_over.store(true, Ordering::Relaxed);
    scene.await_thread("worker", |it| it.command == Some(1));
    assert!(scene.report_after_computing("worker").is_some());
}

#[cfg(target_os = "linux")]
#[test]
fn a_background_thread_that_sleeps_on_a_socket_is_not_in_a_loop() {
    for (name, sleeps) in [("receiver", true), ("spinner", false)] {
        let mut scene = Scene::new(name, LOOP_TIMEOUT);
        let is_over = Arc::clone(&scene.is_over);
        scene.start("thread", move |_| {
            while !is_over.load(Ordering::Relaxed) {
                if sleeps {
                    std::thread::sleep(Duration::from_micros(1));
                }
            }
        });
        scene.await_thread("thread", |it| it.is_watched);
        // The first round finds the suspect.
        scene.report_after_computing("thread");
        assert_eq!(scene.report_after_computing("thread").is_none(), sleeps);
    }
}

#[test]
fn the_record_of_an_ended_thread_is_no_longer_sampled() {
    let mut scene = Scene::new("ended", TIMEOUT);
    scene.start("worker", sleep);
    scene.await_rest("worker");
    scene.end();
    assert!(scene.samples().is_empty());
}
