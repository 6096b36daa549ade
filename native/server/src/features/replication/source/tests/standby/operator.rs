//! An operator's actions in any order, among crashes, cut links and disks that go back in time.
//!
//! Every write appends to a ledger. A store's ledger may only grow, unless its own disk is
//! replaced, or the operator has asked for the ledger that its source had at that moment.

use std::collections::BTreeSet;

use super::switchover::{state, switch};
use super::*;

const STEPS: usize = 60;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Action {
    Follow,
    Promote,
    SwitchOver,
    Replace,
    ReplaceHalf,
    RollBackCopy,
    Kill,
    Cut,
    Save,
    RollBackDisk,
    Restore,
}
use Action::*;

const ACTIONS: [Action; 11] = [
    Follow,
    Promote,
    SwitchOver,
    Replace,
    ReplaceHalf,
    RollBackCopy,
    Kill,
    Cut,
    Save,
    RollBackDisk,
    Restore,
];

struct Site {
    rig: Rig,
    /// Leads to the other site, unless it is cut.
    address: Address,
    is_cut: bool,
    saved: SimIo,
    /// The ledger of its last complete data.
    ledger: String,
    /// The ledger by which the operator has asked to replace that.
    asked: Option<String>,
}

impl Site {
    fn position(&self) -> Option<Position> {
        source_status(&self.rig.server).map(|it| it.position)
    }

    fn is_writable(&self) -> bool {
        self.position().is_none()
    }

    fn is_partial(&self) -> bool {
        self.position().is_some_and(|it| it.data.is_partial())
    }

    fn read(&self) -> String {
        self.rig.run("GET ledger").lines().nth(1).unwrap_or_default().into()
    }

    fn cut(&mut self) {
        self.is_cut = true;
        *self.address.0.lock() = Weak::new();
        wait_until!(
            self.position().is_none_or(|it| matches!(it.link, Link::Connecting | Link::Stopped))
        );
    }

    fn reopen(&mut self, disk: SimIo, other: &mut Site) {
        self.cut();
        other.cut();
        self.rig.server.engine().close().expect("it closes");
        self.rig = Rig::open(disk, self.rig.listener.try_clone().expect("a socket"));
    }

    /// Waits until the link has done all that it will do.
    fn settle(&self, other: &Site) {
        if !self.is_cut && !self.is_writable() && other.is_writable() {
            let accepted = state(&other.rig, "accepted");
            self.rig.until(|it| {
                it.link == Link::Stopped
                    || it.link == Link::Streaming && self.read() == other.read()
                    || it
                        .handover
                        .as_ref()
                        .is_some_and(|it| accepted.is_empty() || it.ticket != accepted)
            });
        }
    }

    fn check(&mut self) {
        commit(&self.rig);
        if !self.is_partial() {
            let now = self.read();
            let is_asked = self.asked.take().is_some_and(|it| now.starts_with(&it));
            assert!(is_asked || now.starts_with(&self.ledger), "{} has become {now}", self.ledger);
            assert_eq!(self.rig.run("DBSIZE"), format!(":{}\r\n", FILLED_KEYS + 1));
            self.ledger = now;
        }
    }

    /// Returns whether the action was possible.
    fn act(&mut self, action: Action, other: &mut Site, random: &mut fastrand::Rng) -> bool {
        match action {
            Follow => assert!(self.rig.follow("REPLICAOF", "").starts_with("+OK")),
            Promote => return !self.is_writable() && self.rig.run(PROMOTE) == OK,
            SwitchOver if !self.is_cut => {
                let is_source = other.is_writable()
                    || state(&other.rig, "successor") == state(&self.rig, "name");
                if !is_source || self.position().is_none_or(|it| it.link != Link::Streaming) {
                    return false;
                }
                switch(&other.rig, &self.rig, random.usize(1..6));
                assert!(!other.is_writable());
                assert!(!self.is_writable() || self.read() == other.ledger);
            }
            Replace | ReplaceHalf if !self.is_cut && other.is_writable() => {
                self.asked = Some(other.read());
                self.address.set_stalling(action == ReplaceHalf);
                let reply = match self.is_writable() {
                    true => self.rig.follow("FERRICSTORE.FOLLOW START", "REPLACE"),
                    false => self.rig.run(RESYNC),
                };
                assert_eq!(reply, OK);
                if action == ReplaceHalf {
                    self.rig.until(|it| !it.may_copy || it.link == Link::Stopped);
                    self.cut();
                    self.address.set_stalling(false);
                }
            }
            RollBackCopy if self.is_partial() => {
                assert_eq!(self.rig.run(ROLLBACK), OK);
                assert_eq!(self.read(), self.ledger);
            }
            Kill => {
                self.cut();
                self.reopen(self.rig.disk.snapshot(), other);
            }
            Cut => self.cut(),
            Save if !self.is_partial() => self.saved = self.rig.disk.snapshot(),
            RollBackDisk | Restore => {
                let disk = self.saved.snapshot();
                if action == Restore {
                    // A backup lacks this file.
                    ferric_engine::io::Io::remove(&disk, "store/TIMELINE".as_ref())
                        .expect("a file");
                }
                self.reopen(disk, other);
                self.ledger = self.read();
                self.asked = None;
            }
            _ => return false,
        }
        true
    }
}

fn run(seed: u64, taken: &mut BTreeSet<Action>) {
    let mut random = fastrand::Rng::with_seed(seed);
    let serve = "CONFIG SET serve-replicas yes; CONFIG REWRITE";
    let (source, standby, forth) = pair(&format!("{serve}; SET ledger :; {}", fill("k")), serve);
    let back = Address::of(&source, &standby);
    let mut sites = [(source, back), (standby, forth)].map(|(rig, address)| Site {
        saved: rig.disk.snapshot(),
        rig,
        address,
        is_cut: false,
        ledger: ":".into(),
        asked: None,
    });
    for step in 0..STEPS {
        loop {
            random.shuffle(&mut sites);
            let [site, other] = &mut sites;
            // Without the extra weight, the two would seldom be a pair.
            let choices = if random.bool() { &ACTIONS[..] } else { &ACTIONS[1..6] };
            let action = choices[random.usize(..choices.len())];
            println!("seed {seed}, step {step}: {action:?} at {:?}", site.position());
            if site.act(action, other, &mut random) {
                taken.insert(action);
                break;
            }
        }
        for _ in 0..2 {
            sites.reverse();
            let [site, other] = &mut sites;
            if other.rig.run(&format!("APPEND ledger {step}-{}.", random.u16(..))) != READ_ONLY {
                other.check();
            }
            if site.is_cut && random.bool() {
                site.address.lead_to(&other.rig);
                site.is_cut = false;
            }
            site.settle(other);
            site.check();
        }
    }
    sites.iter().for_each(|it| it.rig.server.engine().close().expect("it closes"));
}

#[test]
#[ignore = "slow"]
fn no_order_of_actions_loses_data_that_the_operator_has_not_given_up() {
    let mut taken = BTreeSet::new();
    ferric_test_support::seeds(4).for_each(|seed| run(seed, &mut taken));
    assert_eq!(taken, BTreeSet::from(ACTIONS));
}
