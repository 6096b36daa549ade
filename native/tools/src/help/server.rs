//! The help of the commands that start, control or enter a server.

pub(super) const START: &str = "\
start [FILE | -] [--NAME VALUE...]...

Runs the server in the foreground. Ctrl-C or SIGTERM stops it cleanly.
";

pub(super) const DAEMON: &str = "\
daemon [FILE | -] [--NAME VALUE...]...

Runs the server in the background, and waits up to a minute until it is ready or has failed. Its
messages go to the directory `log` in RELEASE_TMP. `stop` ends it.
";

pub(super) const START_IEX: &str = "\
start_iex [FILE | -] [--NAME VALUE...]...

Runs the server in the foreground, with an Elixir shell. Leaving the shell stops the server.
";

pub(super) const DAEMON_IEX: &str = "\
daemon_iex [FILE | -] [--NAME VALUE...]...

Runs the server in the background, with an Elixir shell on the pipes in RELEASE_TMP, to which
Erlang's `to_erl` attaches. It does not wait until the server is ready.
";

/// Follows the help of a command that starts a server.
pub(super) const SETTINGS: &str = "
FILE is a Redis configuration file, and `-` reads one from standard input. Every directive is also
an option:

    start /etc/redis/redis.conf
    start --port 7000 --requirepass secret --maxmemory 2gb --maxmemory-policy allkeys-lru

Options override the file, and the file overrides variables such as FERRICSTORE_DATA_DIR. To read
a secret from a file, append -file to its option: --password-file /run/secrets/password.
`stop`, `restart`, `pid`, `remote`, `health` and `doctor` take the same arguments.
docs/reference/configuration.md has the details.
";

pub(super) const STOP: &str = "\
stop [FILE] [--NAME VALUE...]...

Stops the running server cleanly, and waits up to 90 seconds for its process to end. The server
syncs its log first, and a cluster's leader transfers its leadership.
";

pub(super) const RESTART: &str = "\
restart [FILE] [--NAME VALUE...]...

Restarts the running server within its process, which disconnects all clients. It refuses if the
start would fail. The server keeps its variables and options: to change them, use `stop` and `start`.
";

pub(super) const PID: &str = "\
pid [FILE] [--NAME VALUE...]...

Prints the process ID of the running server.
";

pub(super) const REMOTE: &str = "\
remote [FILE] [--NAME VALUE...]...

Opens an Elixir shell in the running server. Leave it with Ctrl-C, pressed twice if a menu appears;
the server keeps running. History and tab completion need Erlang distribution.
";

pub(super) const RPC: &str = "\
rpc EXPRESSION [--NAME VALUE...]...

Evaluates an Elixir expression in the running server, and shows what it prints:

    rpc 'IO.inspect(FerricStore.get(\"greeting\"))'
";

/// Follows the help of a command for a running server.
pub(super) const SELECTION: &str = "
Run it as the server's user or as root. It finds the server by FERRICSTORE_NODE_NAME or
FERRICSTORE_PORT, and otherwise uses the one on port 6379. The arguments with which a server was
started also select it, for example:

    --port PORT        the server on this port
    --node-name NAME   the server with this node name
    --data-dir DIR     the server that uses this data directory

Exit status: 0 = done, 1 = it failed, or no server was found.
";

pub(super) const EVAL: &str = "\
eval EXPRESSION

Evaluates an Elixir expression in a new virtual machine, which has the release's code but starts no
server and opens no store. Use `rpc` to reach a running server.

    eval 'IO.puts(System.version())'
";

pub(super) const VERSION: &str = "\
version

Prints the version of this release and the commit that it was built from. A running server shows its
own as ferricstore_version in INFO.
";
