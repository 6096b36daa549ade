//! The help of `cluster` and its commands, which lib/ferricstore/cluster/commands.ex runs.

use super::Topic;

pub(super) const HELP: &str = "\
cluster COMMAND [ARGUMENT...]

Shows or changes the cluster of the running server. `cluster COMMAND --help` describes a command,
and docs/operations/cluster-repair.md has the procedures.

";

pub(super) const COMMANDS: &[Topic] = &[
    ("status", "show every node's role, version, lag and disk", STATUS),
    ("add", "add a node", ADD),
    ("replace", "replace a member that has lost its data", REPLACE),
    ("remove", "remove a member", REMOVE),
    ("transfer-leader", "make another node the leader", TRANSFER_LEADER),
    ("bootstrap", "let empty nodes form a new cluster", BOOTSTRAP),
    ("finalize", "end a rolling upgrade", FINALIZE),
    ("strict", "show, or refuse, the commands that a split would refuse", STRICT),
    ("split", "move part of this group's data to a new group", SPLIT),
    ("add-group", "make a group without slots of new nodes", ADD_GROUP),
    ("move", "move slots to another group", MOVE),
    ("rebalance", "move slots until the groups are even", REBALANCE),
    ("remove-group", "move a group's slots to the others, and remove it", REMOVE_GROUP),
    ("meet", "join groups after a restore", MEET),
    ("recover", "restart a cluster that has lost its majority", RECOVER),
    ("accept-copy", "let a node on a copied data directory vote", ACCEPT_COPY),
    ("scrub", "verify this node's data files now", SCRUB),
];

/// Follows the help of a command that has this option.
pub(super) const TIMEOUT: &str = "
--timeout is how long to wait without progress (default 60).
";

/// Follows the help of every command.
pub(super) const SELECTION: &str = "
Run it as the server's user or as root. --port, --node-name or --data-dir selects one of several
local servers.
";

const STATUS: &str = "\
cluster status [--json] [--per-slot]

Shows this node's role, the leader, the term and the committed frame; then each node's role,
version, lag, disk and zone, in every group; how many more failures each group tolerates; and each
fault with its remedy. It exits with 0 whatever the state.
--per-slot adds the keys, bytes and load of slots. Its first use reads the names of all keys.

    --json   print one JSON object, which is the form for scripts
";

const ADD: &str = "\
cluster add NAME@HOST[:PORT] [--timeout SECONDS]

Adds a node that is running with an empty data directory. It receives a snapshot, catches up, and
then votes. PORT is its peer port. `cluster remove` cancels an addition.
";

const REPLACE: &str = "\
cluster replace NAME [--timeout SECONDS]

Replaces a member that has lost its data by the node that is running under the same name with an
empty data directory. A majority must be healthy. Replace one node at a time.
";

const REMOVE: &str = "\
cluster remove NAME [--timeout SECONDS]

Removes a member, whether it is running or not. A leader first transfers its leadership.
";

const TRANSFER_LEADER: &str = "\
cluster transfer-leader [NAME] [--force] [--timeout SECONDS]

Transfers leadership to the member NAME, or to the most up-to-date one. Use it before maintenance.
A member whose clock differs from both the leader's and the majority's needs --force.
";

const BOOTSTRAP: &str = "\
cluster bootstrap [--timeout SECONDS]

Lets the listed nodes form a new cluster although FERRICSTORE_CLUSTER_BOOTSTRAP is off. All of them
must be running with empty data directories.
";

const FINALIZE: &str = "\
cluster finalize [--users-from NAME] [--timeout SECONDS]

Ends a rolling upgrade, in every group, and enables the new formats. No node can be rolled back
afterwards.

    --users-from NAME   keep this node's users and settings, if a cluster of version 1 has
                        different ones on its nodes
";

const STRICT: &str = "\
cluster strict
cluster strict on|off [--timeout SECONDS]

Without an argument, shows the commands that a split would refuse, such as those with keys in
several slots. `on` refuses them already, which a first split requires. `off` allows them again.
";

const SPLIT: &str = "\
cluster split NAME@HOST[:PORT]... [--slots RANGES] [--trim-rate KEYS] [--yes] [--timeout SECONDS]
cluster split [--trim-rate KEYS | --abort] [--timeout SECONDS]

Moves part of this group's slots to a new group of nodes that are running with empty data
directories. It shows its plan and asks first. Without nodes, it waits for a split that has begun.
docs/operations/sharding.md has the steps.

    --slots RANGES     the slots to move, such as 8192-16383 (default: about half of the data)
    --trim-rate KEYS   moved keys that are deleted per second (default 50000, 0 = no limit)
    --yes              do not ask
    --abort            cancel a split whose new group has not received its slots yet
";

const ADD_GROUP: &str = "\
cluster add-group NAME@HOST[:PORT]... [--yes] [--timeout SECONDS]

Makes a group without slots of nodes that are running with empty data directories. It asks first.
`cluster rebalance` or `cluster move` then gives it slots. docs/operations/sharding.md has the steps.

    --yes   do not ask
";

const MOVE: &str = "\
cluster move --slots RANGES --to GROUP [--rate MIB] [--yes] [--timeout SECONDS]
cluster move [--rate MIB | --abort] [--timeout SECONDS]

Moves slots to another group while clients use them. It shows its plan and asks first. Without
slots, it waits for a move that has begun.

    --slots RANGES   the slots to move, such as 100-199,5000
    --to GROUP       the ID of the group that gets them
    --rate MIB       MiB that are copied per second (default 128, 0 = no limit)
    --yes            do not ask
    --abort          cancel a move that has not handed over its slots yet, even if its source is down
";

const REBALANCE: &str = "\
cluster rebalance [--by bytes|load] [--dry-run] [--rate MIB] [--yes] [--timeout SECONDS]

Moves slots until the groups are even, one move after another. It shows its plan and asks first.

    --by bytes|load   even out the data (default), or the commands of the next five seconds
    --dry-run         only show the plan
    --rate MIB        MiB that are copied per second (default 128, 0 = no limit)
    --yes             do not ask
";

const REMOVE_GROUP: &str = "\
cluster remove-group GROUP [--dry-run] [--rate MIB] [--yes] [--force] [--timeout SECONDS]

Moves the slots of a group to the others, and removes it. It shows its plan and asks first. Group 0
cannot be removed.

    --dry-run    only show the plan
    --rate MIB   MiB that are copied per second (default 128, 0 = no limit)
    --yes        do not ask
    --force      remove a group without slots whose nodes are gone
";

const MEET: &str = "\
cluster meet NAME@HOST[:PORT] [--force] [--timeout SECONDS]

Tells the groups of each other after a restore. Name any node of another group.

    --force   replace the nodes that the other groups know for this one, unless one is running
";

const RECOVER: &str = "\
cluster recover [--force]

Makes this node the only member of a new cluster, after a majority has been lost for good.
Acknowledged writes can be lost, so it only reports what it would do.
docs/operations/cluster-repair.md has the steps.

    --force   do it
";

const ACCEPT_COPY: &str = "\
cluster accept-copy [--force]

Lets this node count toward a majority although its data directory is a copy and some voters are
missing. Acknowledged writes can be lost, so it only reports what it would do.

    --force   do it
";

const SCRUB: &str = "\
cluster scrub

Verifies the checksums of this node's data files now, also on a single server. It exits with 1 if it
finds damage.
";
