//! Nodes are servers over simulated disks. A test copies the stored catalog from one to the next
//! as replication does. `scripts/check cluster-users` runs real nodes.

use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use ferric_engine::Durability;
use ferric_engine::io::Io;
use ferric_engine::io::sim::SimIo;
use ferric_test_support::Receive;
use ferric_values::string;

use crate::base::options::ServerOptions;
use crate::base::progress::Next;
use crate::node::catalog::node::{adopt_catalog, open_catalog, refresh_catalog};
use crate::node::catalog::{Items, KEY, catalog_items, freeze_catalog_items};
use crate::node::gate::Gate;
use crate::state::acl::File;
use crate::state::clients::Peer;
use crate::testing::{CapturedLog, Fixture, encode, local_peer};

const OK: &str = "+OK\r\n";

struct Version(AtomicBool);

impl Gate for Version {
    fn serves(&self) -> bool {
        true
    }

    fn leader(&self) -> Option<String> {
        None
    }

    fn is_finalized(&self) -> bool {
        self.0.load(Relaxed)
    }

    fn has_version(&self, version: u32) -> bool {
        version <= 4
    }
}

struct Node {
    fixture: Fixture,
    version: Arc<Version>,
}

fn with_password(word: &str) -> ServerOptions {
    ServerOptions { password: Some(word.into()), ..ServerOptions::default() }
}

fn file(disk: &SimIo, name: &str) -> File {
    File::new(Arc::new(disk.clone()), Path::new("store").join(name))
}

impl Node {
    /// A follower whose store has this catalog.
    fn open(disk: SimIo, options: ServerOptions, stored: Option<Vec<u8>>, is_final: bool) -> Node {
        let version = Arc::new(Version(is_final.into()));
        let mut node = Node { fixture: Fixture::over(disk, options), version };
        node.fixture.server.set_gate(Arc::clone(&node.version) as _);
        stored.iter().for_each(|bytes| node.store(bytes));
        open_catalog(&node.fixture.server);
        node.fixture.session.log_in(Arc::clone(node.fixture.server.acl().trusted()));
        node
    }

    /// A follower that has no catalog yet.
    fn new(options: ServerOptions, users: &str) -> Node {
        Node::with_version(options, users, true)
    }

    fn with_version(options: ServerOptions, users: &str, is_finalized: bool) -> Node {
        let disk = SimIo::new();
        disk.create_dir(Path::new("store")).expect("created");
        file(&disk, "users.acl").write(users.as_bytes()).expect("written");
        Node::open(disk, options, None, is_finalized)
    }

    fn leader(options: ServerOptions, users: &str) -> Node {
        Node::new(options, users).lead()
    }

    fn lead(self) -> Node {
        crate::begin_leading(&self.fixture.server).expect("prepared");
        self
    }

    fn restart(self, options: ServerOptions) -> Node {
        let stored = self.stored();
        self.fixture.server.engine().close().expect("closed");
        Node::open(self.fixture.disk, options, stored, true)
    }

    fn follow(self, leader: &Node) -> Node {
        self.store(&leader.stored().expect("a catalog"));
        refresh_catalog(&self.fixture.server, false).expect("installed");
        self
    }

    fn stored(&self) -> Option<Vec<u8>> {
        stored_in(&self.fixture)
    }

    fn store(&self, bytes: &[u8]) {
        let server = &self.fixture.server;
        let written = server.with_access(|access| {
            let key = access.reserved_key(KEY);
            Ok(access.lock(&key).put(&key, string::meta(0), bytes)?)
        });
        written.expect("written");
    }

    fn write_users(&self, users: &str) {
        file(&self.fixture.disk, "users.acl").write(users.as_bytes()).expect("written");
    }

    #[track_caller]
    fn ok(&mut self, commands: &[&str]) {
        for command in commands {
            let reply = self.fixture.run(command);
            assert!(!reply.starts_with('-'), "{command}: {reply}");
        }
    }

    fn admits(&self, user: &str, word: &str) -> bool {
        admits(&self.fixture, user, word)
    }

    fn get(&self, parameter: &str) -> String {
        let mut found = self.fixture.server.config().get(|name| name == parameter.as_bytes());
        String::from_utf8(found.remove(0).1).expect("text")
    }
}

fn admits(fixture: &Fixture, user: &str, word: &str) -> bool {
    fixture.server.acl().log_in(user.as_bytes(), word.as_bytes(), true).expect("told").is_some()
}

fn stored_in(fixture: &Fixture) -> Option<Vec<u8>> {
    let read = fixture.server.with_access(|access| {
        let key = access.reserved_key(KEY);
        Ok(access.lock(&key).get(&key)?.map(|entry| entry.image().into_owned()))
    });
    read.expect("read")
}

#[test]
fn changes_outlast_a_failover_and_a_restart_with_the_old_configuration() {
    let users = "user former on >f ~* +@all\n";
    let mut leader = Node::leader(with_password("first"), users);
    leader.ok(&[
        "ACL DELUSER former",
        "ACL SETUSER shop on >shop-word %R~a:* &news +get +select|1 (~b +set)",
        "ACL SETUSER odd on >o %RW~* ~a +get",
        "CONFIG SET requirepass second-word timeout 9 maxmemory-clients 1mb lua-time-limit 7",
    ]);
    assert_eq!(leader.get("requirepass"), "second-word");
    let stored = leader.stored().expect("a catalog").escape_ascii().to_string();
    assert!(!stored.contains("-word") && !stored.contains("first"), "{stored}");
    let list = leader.fixture.run("ACL LIST");
    let next = Node::new(with_password("first"), users).follow(&leader).lead();
    for mut node in [next, leader.restart(with_password("first")).lead()] {
        assert_eq!(node.fixture.run("ACL LIST"), list);
        assert!(node.admits("default", "second-word") && node.admits("shop", "shop-word"));
        assert!(node.admits("odd", "o"));
        assert!(!node.admits("default", "first") && !node.admits("former", "f"));
        let shown = ["timeout", "busy-reply-threshold", "maxmemory-clients", "requirepass"];
        assert_eq!(shown.map(|name| node.get(name)), ["9", "7", "0", ""]);
    }
}

#[test]
fn settings_are_replicated_in_any_spelling_and_can_return_to_their_defaults() {
    let mut leader = Node::leader(ServerOptions { max_clients: 50, ..Default::default() }, "");
    for value in [&b"pubsub 1mb 0 0"[..], b"normal 2mb 1mb 5"] {
        let set = encode(&[b"CONFIG", b"SET", b"client-output-buffer-limit", value]);
        assert_eq!(leader.fixture.feed(&set).0, OK.as_bytes());
    }
    leader.ok(&["CONFIG SET MaxMemory 1GB notify-keyspace-events KEA maxclients 10000"]);
    let before = leader.stored();
    assert!(leader.fixture.run("CONFIG SET timeout 1 maxclients x").starts_with("-ERR CONFIG SET"));
    assert_eq!(leader.stored(), before);
    let next = Node::new(ServerOptions { max_clients: 70, ..Default::default() }, "");
    let next = next.follow(&leader).lead();
    let all = |node: &Node| node.fixture.server.config().get(|_| true);
    assert_eq!(all(&next), all(&leader));
    let limits = next.get("client-output-buffer-limit");
    assert!(limits.contains("normal 2097152") && limits.contains("pubsub 1048576"), "{limits}");
    assert_eq!([next.get("maxmemory"), next.get("maxclients")], ["1073741824", "10000"]);
}

#[test]
fn a_follower_applies_protected_mode_by_the_catalog() {
    let mut leader = Node::leader(ServerOptions::default(), "");
    let mut follower = Node::new(ServerOptions::default(), "");
    let remote = Peer { loopback: false, ..local_peer(7) };
    for (command, is_refused, needs_login) in [
        ("CONFIG SET requirepass word", false, true),
        ("ACL SETUSER default nopass", true, false),
        ("CONFIG SET protected-mode no", false, false),
    ] {
        leader.ok(&[command]);
        follower = follower.follow(&leader);
        let server = &follower.fixture.server;
        let found = (server.check_protected_mode(&remote).is_err(), server.needs_login());
        assert_eq!(found, (is_refused, needs_login), "{command}");
    }
}

#[test]
fn replies_wait_for_the_log_even_with_async_durability() {
    let durability = Durability::Async { interval: Duration::from_secs(3600) };
    let mut leader = Node::leader(ServerOptions { durability, ..Default::default() }, "");
    for (input, waits) in [
        ("SET a 1\r\n", false),
        ("ACL SETUSER shop on >s\r\n", true),
        ("FERRICSTORE.TOKEN CREATE shop\r\n", true),
        ("CONFIG SET timeout 1\r\n", true),
    ] {
        let _stopped = leader.fixture.stop_disk();
        let (reply, progress) = leader.fixture.feed(input.as_bytes());
        assert_eq!((progress.wait > 0, reply[0] != b'-'), (waits, true), "{input}");
    }
}

#[test]
fn a_transaction_sees_its_changes_and_commits_them_together() {
    let mut leader = Node::leader(ServerOptions::default(), "user former on >f\n");
    leader.ok(&["MULTI", "ACL DELUSER former", "CONFIG SET timeout 9", "CONFIG GET timeout"]);
    leader.ok(&["ACL SETUSER shop on >s", "SET a 1"]);
    let replies = "*5\r\n:1\r\n+OK\r\n*2\r\n$7\r\ntimeout\r\n$1\r\n9\r\n+OK\r\n+OK\r\n";
    assert_eq!(leader.fixture.run("EXEC"), replies);
    let next = Node::new(ServerOptions::default(), "").follow(&leader);
    assert!(next.admits("shop", "s") && !next.admits("former", "f") && next.get("timeout") == "9");
}

#[test]
fn a_transaction_that_is_rolled_back_changes_nothing() {
    let mut leader = Node::leader(ServerOptions::default(), "user former on >f\n");
    let before = leader.stored();
    leader.fixture.session.set_http(100);
    leader.ok(&["MULTI", "ACL DELUSER former", "CONFIG SET requirepass word", "ACL HELP"]);
    assert!(leader.fixture.run("EXEC").starts_with("-EXECABORT"));
    assert!(leader.admits("former", "f") && !leader.fixture.server.needs_login());
    assert_eq!((leader.stored(), leader.get("requirepass")), (before, String::new()));
}

#[test]
fn clients_are_disconnected_when_their_access_is_revoked() {
    let mut leader = Node::leader(ServerOptions::default(), "user shop on >s &* +@all\n");
    for change in ["ACL SETUSER shop resetchannels", "ACL DELUSER shop"] {
        leader.ok(&["ACL SETUSER shop allchannels"]);
        let server = &leader.fixture.server;
        let mut session = server.connect(local_peer(7)).expect("accepted");
        let input = b"AUTH shop s\r\nSUBSCRIBE news\r\n";
        assert_eq!(server.execute(&mut session, input, &mut Vec::new(), true).next, Next::Read);
        leader.ok(&["ACL SETUSER shop ~a"]);
        assert!(!session.is_closing());
        leader.ok(&[change]);
        assert!(session.is_closing(), "{change}");
    }
}

#[test]
fn a_rolling_restart_rotates_the_password_once() {
    let mut a = Node::leader(with_password("old"), "");
    a.ok(&["ACL SETUSER default -flushall", "ACL SETUSER shop on >s"]);
    let [b, c] = [(); 2].map(|()| Node::new(with_password("old"), "").follow(&a));
    // The change stays pending over further restarts.
    let b = b.restart(with_password("new")).restart(with_password("new"));
    assert!(b.admits("default", "old"));
    let b = b.lead();
    let mut c = c.follow(&b).lead();
    assert!(c.admits("default", "new") && !c.admits("default", "old") && c.admits("shop", "s"));
    assert!(c.fixture.run("ACL GETUSER default").contains("-flushall"));
    c.ok(&["CONFIG SET requirepass forgotten"]);
    let a = a.follow(&c).restart(with_password("new")).lead();
    assert!(a.admits("default", "forgotten") && !a.admits("default", "new"));
    let a = a.restart(with_password("old")).lead();
    assert!(a.admits("default", "old") && !a.admits("default", "forgotten"));
    assert_eq!(a.get("requirepass"), "old");
}

#[test]
fn an_edited_users_file_changes_only_the_edited_users() {
    let mut node =
        Node::leader(ServerOptions::default(), "user a on >1\nuser b on >1\nuser c on\n");
    node.ok(&["ACL SETUSER c >2", "ACL SETUSER d on >2"]);
    node.write_users("user a on >3\nuser c on\nuser e on >3\n");
    let node = node.restart(ServerOptions::default()).lead();
    let logins = [("a", "1"), ("a", "3"), ("b", "1"), ("c", "2"), ("d", "2"), ("e", "3")];
    assert_eq!(logins.map(|it| node.admits(it.0, it.1)), [false, true, false, true, true, true]);
}

#[test]
fn a_pending_change_does_not_undo_a_later_command() {
    let mut leader = Node::leader(ServerOptions::default(), "");
    let follower = Node::new(ServerOptions::default(), "").follow(&leader);
    follower.write_users("user a on >file\nuser b on >file\n");
    let follower = follower.restart(with_password("restart"));
    leader.ok(&["CONFIG SET requirepass command", "ACL SETUSER a on", "ACL DELUSER a"]);
    let next = follower.follow(&leader).lead();
    assert!(next.admits("default", "command") && !next.admits("default", "restart"));
    assert!(!next.admits("a", "file") && next.admits("b", "file"));
}

#[test]
fn a_loaded_file_is_replicated_and_not_applied_again() {
    let mut leader = Node::leader(ServerOptions::default(), "user a on >1\n");
    let follower = Node::new(ServerOptions::default(), "user a on >1\n").follow(&leader);
    leader.ok(&["CONFIG SET requirepass word", "ACL SETUSER runtime on >r"]);
    let mut leader = leader.restart(ServerOptions::default()).lead();
    leader.write_users("user b +nothing\n");
    assert!(leader.fixture.run("ACL LOAD").contains("no change to the previously active"));
    leader.write_users("user b on >2\n");
    follower.write_users("user b on >2\n");
    leader.ok(&["ACL LOAD"]);
    let follower = follower.follow(&leader);
    assert!(follower.admits("b", "2") && follower.fixture.server.needs_login());
    assert!(!follower.admits("a", "1") && !follower.admits("runtime", "r"));
    leader.ok(&["ACL DELUSER b", "ACL SETUSER a on >3"]);
    let next = follower.follow(&leader).restart(ServerOptions::default()).lead();
    assert!(!next.admits("b", "2") && next.admits("a", "3") && next.admits("default", "word"));
}

#[test]
fn saved_files_do_not_undo_later_changes() {
    let mut node = Node::leader(ServerOptions::default(), "");
    node.ok(&["ACL SETUSER shop on >s", "CONFIG SET requirepass 1 timeout 1"]);
    node.ok(&["ACL SAVE", "CONFIG REWRITE", "ACL DELUSER shop"]);
    node.ok(&["CONFIG SET requirepass 2 timeout 2"]);
    let mut node = node.restart(ServerOptions::default()).lead();
    assert!(!node.admits("shop", "s") && node.admits("default", "2") && node.get("timeout") == "2");
    node.ok(&["ACL LOAD"]);
    assert!(node.admits("shop", "s"));
}

#[test]
fn changes_stay_local_until_the_cluster_is_finalized() {
    let log = CapturedLog::start();
    let [mut a, b] = ["user a on >1\n", "user b on >2\n"]
        .map(|users| Node::with_version(ServerOptions::default(), users, false).lead());
    a.ok(&["ACL DELUSER nobody", "ACL SETUSER saved on >s", "ACL SAVE"]);
    assert_eq!(a.stored(), None);
    assert!(!log.lines_with("ACL DELUSER has changed only this node").is_empty());
    let server = &a.fixture.server;
    assert_eq!(adopt_catalog(server, &Items::new()), Err("the default user is missing".into()));
    // The first attempt is interrupted, and the second one chooses another node.
    let own = catalog_items(server);
    adopt_catalog(server, &own).expect("committed");
    adopt_catalog(server, &catalog_items(&b.fixture.server)).expect("committed");
    refresh_catalog(server, true).expect("read");
    assert!(a.admits("a", "1") && !a.admits("b", "2"));
    a.version.0.store(true, Relaxed);
    refresh_catalog(server, true).expect("installed");
    adopt_catalog(server, &own).expect("nothing to do");
    assert!(!a.admits("a", "1") && a.admits("b", "2"));
    a.ok(&["ACL SETUSER c on >3"]);
    assert!(b.follow(&a).lead().admits("c", "3"), "before it knows of the finalization");
    assert!(!a.restart(ServerOptions::default()).lead().admits("saved", "s"));
}

#[test]
fn acl_load_replaces_an_unreadable_catalog() {
    let mut node = Node::leader(ServerOptions::default(), "user a on >1\n");
    let stored = node.stored().expect("a catalog");
    node.store(&stored[..10]);
    assert!(node.fixture.run("ACL SETUSER b on >2").contains("replace them with ACL LOAD"));
    node.ok(&["ACL LOAD", "ACL SETUSER b on >2"]);
    let next = Node::new(ServerOptions::default(), "").follow(&node);
    assert!(next.admits("a", "1") && next.admits("b", "2"));
}

/// A disk whose store is a backup of this node.
fn back_up(node: &mut Node) -> SimIo {
    let (disk, fixture) = (node.fixture.disk.clone(), &mut node.fixture);
    disk.create_dir(Path::new("/")).expect("created");
    assert_eq!(fixture.feed(b"FERRICSTORE.BACKUP /backup\r\n").1.next, Next::Waiting);
    let (sender, receiver) = mpsc::channel();
    if fixture.session.wait_for_job(Box::new(move || _ = sender.send(()))).is_none() {
        receiver.receive("the job");
    }
    assert_eq!(String::from_utf8_lossy(&fixture.feed(b"").0), OK);
    let copy = SimIo::new();
    copy.create_dir(Path::new("store")).expect("created");
    for name in disk.list(Path::new("/backup")).expect("listed") {
        let from = File::new(Arc::new(disk.clone()), Path::new("/backup").join(&name));
        let name = Path::new(&name).file_name().and_then(|it| it.to_str()).expect("a name");
        file(&copy, name).write(&from.read().expect("read")).expect("written");
    }
    copy
}

#[test]
fn a_backup_carries_users_and_settings_to_a_single_server_and_to_a_new_cluster() {
    let mut leader = Node::leader(with_password("old"), "user former on >f\n");
    leader.ok(&["ACL DELUSER former", "ACL SETUSER shop on >s", "CONFIG SET timeout 9"]);
    let disk = back_up(&mut leader);
    let seed = disk.crash_images(0, 1).remove(0);

    let single = Fixture::over(disk, ServerOptions::default());
    assert!(admits(&single, "shop", "s") && !admits(&single, "former", "f"));
    assert!(admits(&single, "default", "old") && single.server.needs_login());
    assert_eq!((single.server.config().tunables().timeout_s.get(), stored_in(&single)), (9, None));

    let first = Node::open(seed, with_password("new"), leader.stored(), true);
    let mut first = first.restart(with_password("new")).lead();
    first.ok(&["ACL SETUSER later on >l"]);
    let first = first.restart(with_password("new")).lead();
    let next = Node::new(with_password("new"), "").follow(&first).lead();
    assert!(next.admits("default", "new") && !next.admits("default", "old"));
    assert!(next.admits("shop", "s") && next.admits("later", "l") && next.get("timeout") == "9");
}

#[test]
fn a_single_server_without_an_acl_file_keeps_the_users_of_its_stores_cluster() {
    let mut leader = Node::leader(with_password("old"), "");
    leader.ok(&["ACL SETUSER shop on >s"]);
    leader.fixture.server.engine().close().expect("closed");
    let disk = leader.fixture.disk;
    disk.remove(Path::new("store/users.acl")).expect("removed");
    // The second start finds no catalog.
    for _ in 0..2 {
        let single = Fixture::over(disk.clone(), ServerOptions::default());
        assert!(single.server.needs_login());
        assert!(admits(&single, "shop", "s") && admits(&single, "default", "old"));
        single.server.engine().close().expect("closed");
    }
}

#[test]
fn a_user_that_is_deleted_and_created_between_two_revisions_is_logged_out() {
    let mut leader = Node::leader(ServerOptions::default(), "");
    leader.ok(&["ACL SETUSER app on >old ~* +@all", "ACL SETUSER kept on >old ~* +@all"]);
    let follower = Node::new(ServerOptions::default(), "").follow(&leader);
    let accounts = [&b"app"[..], b"kept"].map(|it| follower.fixture.server.acl().find(it));
    leader.ok(&["ACL DELUSER app", "ACL SETUSER app on >old ~* +@all", "ACL SETUSER kept >new"]);
    let follower = follower.follow(&leader);
    assert_eq!(accounts.map(|it| it.expect("a user").is_closed()), [true, false]);
    let account = follower.fixture.server.acl().find(b"app").expect("it is back");
    leader.ok(&["ACL SETUSER app >new"]);
    assert!(follower.follow(&leader).admits("app", "new") && !account.is_closed());
}

#[test]
fn users_and_settings_cannot_change_while_they_are_collected_for_finalizing() {
    let mut node = Node::with_version(ServerOptions::default(), "", false);
    let changes = ["ACL SETUSER app on", "ACL DELUSER app", "ACL LOAD", "CONFIG SET timeout 9"];
    freeze_catalog_items(&node.fixture.server, u64::MAX);
    for change in changes {
        assert!(node.fixture.run(change).starts_with("-TRYAGAIN "), "{change}");
    }
    freeze_catalog_items(&node.fixture.server, 0);
    node.ok(&changes);
}

#[test]
fn an_outage_of_the_cloud_tier_is_not_explained_as_a_failed_store() {
    let fault = ferric_engine::ReadError::Unavailable.into();
    assert_eq!(
        crate::node::catalog::explain(fault),
        "the value is in the cloud tier, which is unavailable"
    );
}

fn of_node(options: ServerOptions) -> ServerOptions {
    ServerOptions { node: Some("a".into()), ..options }
}

#[test]
fn a_node_that_has_lost_a_file_does_not_open_its_cluster() {
    let options = || of_node(ServerOptions::default());
    for (name, text) in [
        ("users.acl", "user default on >word ~* &* +@all\nuser shop on >s\n"),
        ("users.acl", "user default off nopass\nuser shop on >s\n"),
        ("settings.conf", "requirepass word\n"),
    ] {
        for is_deleted in [false, true] {
            let node = Node::leader(options(), "user default on nopass\nuser shop on >s\n");
            let file = file(&node.fixture.disk, name);
            file.write(text.as_bytes()).expect("written");
            let node = node.restart(options()).lead();
            let lost = if is_deleted { file.io().remove(file.path()) } else { file.write(b"") };
            lost.expect("lost");
            let node = node.restart(options()).lead().restart(options()).lead();
            assert!(node.fixture.server.needs_login(), "{text}");
            assert!(!is_deleted || node.admits("shop", "s"), "{text}");
        }
    }
}

#[test]
fn a_restart_opens_a_cluster_only_on_purpose() {
    let is_opened = |node: Node| {
        let options = || of_node(ServerOptions::default());
        !node.restart(options()).restart(options()).lead().fixture.server.needs_login()
    };
    assert!(is_opened(Node::leader(of_node(with_password("first")), "")));
    let mut node = Node::leader(of_node(with_password("first")), "");
    node.ok(&["CONFIG SET requirepass second"]);
    assert!(!is_opened(node), "the password is not the variable's");
    let node = Node::leader(of_node(ServerOptions::default()), "user default off\n");
    node.write_users("user default on nopass ~* &* +@all\n");
    assert!(is_opened(node));
}

#[test]
fn database_rules_are_refused_while_a_node_could_not_read_them() {
    for is_finalized in [false, true] {
        let mut node = Node::with_version(ServerOptions::default(), "", is_finalized).lead();
        node.ok(&["ACL SETUSER app alldbs"]);
        node.write_users("user app db=1");
        for command in ["ACL SETUSER app db=1", "ACL SETUSER app (resetdbs)", "ACL LOAD"] {
            assert!(node.fixture.run(command).contains("cluster finalize"), "{command}");
        }
        assert!(!node.fixture.run("ACL LIST").contains("db"));
    }
}
