//! Counts the locks that forwarded requests on two lanes share, on both nodes.

use ferric_runtime::lock_count::{self, Locks};
use ferric_runtime::thread;

use super::client::Client;
use super::lanes::on_lanes;
use super::world::World;
use crate::tests::global_locks::{Shared, report};

fn on_new_thread<R: Send>(work: impl FnOnce() -> R + Send) -> R {
    thread::scope(|scope| scope.spawn(work).join().expect("no panic"))
}

/// The locks of the client's event loop, and of both ends of its lane.
fn locks_of(world: &mut World, client: &mut Client, lane: usize, line: &str) -> Locks {
    client.send(line);
    let locks = lock_count::record(|| {
        client.step(world);
        for side in [0, 1, 1, 0] {
            let pipe = world.pipes.iter_mut().filter(|it| !it.is_trunk).nth(lane).expect("a lane");
            pipe.deliver(side, usize::MAX, 0);
            pipe.poll(side, 0);
            let world = &mut *world;
            on_new_thread(move || world.commit());
        }
        client.step(world);
    });
    assert_eq!(client.take().as_deref(), Some("OK"));
    locks
}

fn shared_locks(request: &str) -> Shared {
    let (mut world, mut clients) = on_lanes::<2>();
    clients[0].run(&mut world, "MSET a OK b OK");
    let [first, second] = [(0, "a"), (1, "b")].map(|(lane, key)| {
        let line = request.replace("key", key);
        on_new_thread(|| {
            // The first one sets up the thread's state.
            locks_of(&mut world, &mut clients[lane], lane, &line);
            locks_of(&mut world, &mut clients[lane], lane, &line)
        })
    });
    first.shared_with(&second)
}

#[test]
fn a_forwarded_get_takes_none() {
    let shared = [shared_locks("GET key")];
    report("get-forwarded", &shared);
    assert_eq!(shared, [Shared::new()]);
}

#[test]
fn a_forwarded_set_takes_only_the_lock_of_the_commit_callbacks() {
    let shared = [shared_locks("SET key value")];
    report("set-forwarded", &shared);
    assert!(shared[0].values().sum::<u64>() <= 1, "{shared:?}");
    assert!(
        shared[0].keys().all(|lock| lock.contains("FnOnce(core::result::Result<u64")),
        "{shared:?}"
    );
}
