defmodule FerricStore.Native do
  @moduledoc """
  The boundary to the Rust engine: the functions of `native/nif`, as they are.

  Nothing but `FerricStore.Store`, `FerricStore.Embedded` and `FerricStore.Server` should call them: here is no
  waiting, no retrying and no protection against using a session from two processes.

  ## How a call ends

  `execute` and `call` return `{replies, wait, next}`.

  `wait` is 0, or a log position. When it is not 0, the replies contain the outcome of writes that are not on disk
  yet. They must be held back until the calling process, which has been registered, gets
  `{:ferric_durable, position}` with a position that is not smaller. `{:ferric_failed, reason}` comes instead when
  the log could not be synced: then nobody knows the outcome, and the replies must not be sent at all.

  `next` says what to do after the replies have been sent:

    * `:read` - all input is consumed; an incomplete command is kept in the session
    * `:unfinished` - the same, but what is kept is much, and of a client that has not logged in: the caller should give
      back the memory of what it has read
    * `:again` - a time slice or the bound of the replies was reached: continue with `execute(session, "")`
    * `:dirty` - the next command is long: continue with `execute_dirty(session, "")`
    * `:busy` - too much of the log is not synced yet: continue after the message `:ferric_room`
    * `:cold` - the next command needs data that is on disk only: continue after the message `:ferric_resident`, which
      comes once for each `:cold`
    * `:waiting` - the next command has started long work on a thread of the engine: continue after the message
      `:ferric_done`, which comes once for each `:waiting`
    * `{:block, milliseconds | :infinity}` - the command waits for a key: continue after the message
      `:ferric_unblocked`, which comes once for each `:block`. When the time is over, `end_wait/1` sends it
    * `{:sleep, milliseconds}` - continue after this time
    * `{:shutdown, :save | :nosave}` - stop the server
    * `:close` - close the connection

  ## Messages to a client

  What is published to a client waits inside its session, and every call with it returns some of that among its replies.
  When the first message comes in, the process that made the session gets `:ferric_mail`: it calls `execute(session, "")`
  unless it is about to make a call anyway. A client that has to go, by `CLIENT KILL` or because more waits for it than
  `client-output-buffer-limit` allows, executes nothing more, and the store's messenger gets `{:ferric_dismissed, pid}` with
  its process, to disconnect it.

  ## Commands as lists of words

  `call` waits for nothing and has nobody told. With `:again`, `:busy`, `:cold`, `:waiting`, `:dirty` and `:block` there is no
  reply yet, and the call is to be made again with the same arguments: with `:busy`, `:cold`, `:waiting` and `:block` when
  `await_news/2` says so. The reply may be told when `await_durable/3` says that the log is durable up to `wait`.
  """

  use FerricStore.Native.Library
  alias FerricStore.Native.Library

  @on_load :load
  # The machine that compiles this cannot load the library of a cross build.
  @compile {:autoload, false}

  @library "libferric_nif"

  @typedoc "An open store. It stays open until `close/1`, or until nobody refers to it."
  @opaque store :: reference()

  @typedoc "One client of a store: protocol version, database, user, unfinished input. Belongs to its process."
  @opaque session :: reference()

  @typedoc """
  Log position in bytes up to which the log must be durable; 0 for nothing to wait for. Once a
  cluster node has reopened its engine, the position comes with the number of that opening.
  """
  @type wait :: non_neg_integer() | {generation :: pos_integer(), non_neg_integer()}

  @type next ::
          :read
          | :unfinished
          | :again
          | :dirty
          | :busy
          | :cold
          | :waiting
          | {:block, milliseconds :: non_neg_integer() | :infinity}
          | {:sleep, milliseconds :: non_neg_integer()}
          | {:shutdown, :save | :nosave}
          | :close

  @typedoc "The threads that serve the clients of a process that listens for them. They end with that process."
  @opaque network :: reference()

  @type open_error ::
          {:locked | :corrupt | :io | :config | :cancelled | :again, message :: String.t()}

  @typedoc "An opening, for whoever may want to end it before it is done."
  @opaque opening :: reference()

  @typedoc "A node of a cluster. It ends with `cluster_stop/1`, or when nobody refers to it."
  @type cluster_node :: reference()

  @doc """
  Starts a node. The calling process gets `:ferric_reopen` when the store has to be closed and opened anew, and
  `{:ferric_standing, standing}` when another node leads, or none.
  """
  @spec cluster_start(map()) :: {:ok, cluster_node()} | {:error, String.t()}
  defnif cluster_start(options)

  @doc "Waits so many milliseconds until the node belongs to a cluster; says what is missing if it does not."
  @spec cluster_wait(cluster_node(), non_neg_integer()) :: {:ok, :ok} | {:error, String.t()}
  defnif cluster_wait(node, timeout)

  @doc "Stops a node whose store is closed, so that another one can take its port and its files."
  @spec cluster_stop(cluster_node()) :: :ok
  defnif cluster_stop(node)

  @doc "Has another node lead, if this one does. Whether one can."
  @spec cluster_hand_over(cluster_node()) :: boolean()
  defnif cluster_hand_over(node)

  @doc "What the node knows of its cluster."
  @spec cluster_status(cluster_node()) :: map()
  defnif cluster_status(node)

  @doc "Starts an operator's command on this node. `:not_yet` means that it may succeed later."
  @spec cluster_run(cluster_node(), atom() | tuple()) :: :ok | {:not_yet | :error, String.t()}
  defnif cluster_run(node, operation)

  @doc "Sends a request to the node with this name and address, and returns its response."
  @spec cluster_request(cluster_node(), {String.t(), String.t()}, binary(), pos_integer()) ::
          {:ok, binary()} | {:error, String.t()}
  defnif cluster_request(node, peer, request, timeout)

  @doc "Has other nodes' requests sent to the caller, as `{:ferric_request, caller, request}`."
  @spec cluster_accept_requests(cluster_node()) :: :ok
  defnif cluster_accept_requests(node)

  @doc "Answers such a request."
  @spec cluster_respond(reference(), binary()) :: :ok
  defnif cluster_respond(caller, response)

  @doc "On a leader, its group's committed record: slots, strict mode, split and trim."
  @spec group_record(cluster_node()) :: {:ok, map()} | {:error, String.t()}
  defnif group_record(node)

  @doc "Commits a change of that record, and returns the result."
  @spec group_change(cluster_node(), atom() | tuple()) :: {:ok, map()} | {:error, String.t()}
  defnif group_change(node, change)

  @doc "Checks a split, chooses its slots if there are none, and measures both sides in steps."
  @spec group_plan(cluster_node(), map()) ::
          {:ok, {:measuring, non_neg_integer()} | {:sides, map(), map()}} | {:error, String.t()}
  defnif group_plan(node, split)

  @doc "The contents of the first store of the group that the split with this ID adds."
  @spec group_seed(cluster_node(), pos_integer()) :: {:ok, binary()} | {:error, String.t()}
  defnif group_seed(node, id)

  @doc "Whether this node's store is the owner of its archive."
  @spec group_owns_archive(cluster_node()) :: {:ok, boolean()} | {:error, String.t()}
  defnif group_owns_archive(node)

  @doc "The free bytes on the disk of the node's data directory."
  @spec group_free_space(cluster_node()) :: {:ok, non_neg_integer()} | {:error, String.t()}
  defnif group_free_space(node)

  @doc "Deletes some keys that belong to other groups, and returns their number."
  @spec group_trim(cluster_node()) :: {:ok, non_neg_integer()} | {:error, String.t()}
  defnif group_trim(node)

  @doc "Saves the map of groups. A leader also updates its record and its users."
  @spec group_tend(cluster_node()) :: {:ok, :ok} | {:error, String.t()}
  defnif group_tend(node)

  @doc "The groups in this node's map. Empty until the first split is planned."
  @spec group_list(cluster_node()) :: [map()]
  defnif group_list(node)

  @doc "Merges another node's encoded map, unless it is empty, and returns this node's."
  @spec group_exchange(cluster_node(), binary()) :: {:ok, binary()} | {:error, String.t()}
  defnif group_exchange(node, map)

  @doc "On a leader: the ID of the group in an encoded map that its store can stand for."
  @spec group_to_replace(cluster_node(), binary()) ::
          {:ok, non_neg_integer()} | {:error, String.t()}
  defnif group_to_replace(node, map)

  @doc "Like `group_exchange/2` on a leader, whose cluster replaces any other as its group."
  @spec group_take_over(cluster_node(), binary(), [{binary(), binary()}]) ::
          {:ok, binary()} | {:error, String.t()}
  defnif group_take_over(node, map, users)

  @doc "The ID of the group that has the lowest of these slots."
  @spec group_owner(cluster_node(), String.t()) ::
          {:ok, non_neg_integer() | nil} | {:error, String.t()}
  defnif group_owner(node, slots)

  @doc "How many commands this node has seen that a split refuses, and their kinds."
  @spec group_violations(cluster_node()) :: {non_neg_integer(), [map()]}
  defnif group_violations(node)

  @doc "The IDs of the groups that have been removed, and whether slots have moved."
  @spec group_history(cluster_node()) :: {[non_neg_integer()], boolean()}
  defnif group_history(node)

  @doc "On the leader of group 0: the ID of a new group, and the contents of its first store."
  @spec group_reserve(cluster_node(), pos_integer()) ::
          {:ok, {pos_integer(), binary()}} | {:error, String.t()}
  defnif group_reserve(node, origin)

  @doc "On a node without a cluster: forms one of the named nodes, with that store."
  @spec group_found(cluster_node(), [{String.t(), String.t() | nil}], binary()) ::
          {:ok, :ok} | {:error, String.t()}
  defnif group_found(node, nodes, contents)

  @doc "Takes a step of this leader's move, given the reply to its last request."
  @spec move_step(cluster_node(), {:ok, binary()} | {:error, String.t()}) ::
          {:wait, non_neg_integer()} | {:send, non_neg_integer(), binary(), pos_integer()}
  defnif move_step(node, reply)

  @doc "Reads the next batch while a request is under way. The next step reports any failure."
  @spec move_prepare(cluster_node()) :: {:ok, :ok} | {:error, String.t()}
  defnif move_prepare(node)

  @doc "The reply to a request of another group's `move_step/2`."
  @spec move_answer(cluster_node(), binary()) :: {:ok, binary()} | {:error, String.t()}
  defnif move_answer(node, request)

  @doc "What this leader's move is doing, and a number that changes while it makes progress."
  @spec move_progress(cluster_node()) :: {String.t(), non_neg_integer()}
  defnif move_progress(node)

  @doc "The moves that even out groups by the weights of their slots, or that empty one."
  @spec move_plan(
          [{non_neg_integer(), [non_neg_integer()]}],
          [{non_neg_integer(), non_neg_integer()}],
          non_neg_integer(),
          non_neg_integer() | nil
        ) :: [{non_neg_integer(), non_neg_integer(), String.t()}]
  defnif move_plan(groups, weights, min_total, leaving)

  @doc "On a leader: continues the measurement of its slots."
  @spec slot_sizes(cluster_node()) :: {:ok, tuple()} | {:error, String.t()}
  defnif slot_sizes(node)

  @doc "What these slots need on the node that gets them."
  @spec move_demand(cluster_node(), String.t()) :: {:ok, tuple()} | {:error, String.t()}
  defnif move_demand(node, slots)

  @doc "Whether this node can take so much more."
  @spec move_capacity(cluster_node(), map()) :: {:ok, :fits | tuple()} | {:error, String.t()}
  defnif move_capacity(node, demand)

  @doc "On a leader: lets the move with this ID exceed `maxmemory`."
  @spec move_allow_eviction(cluster_node(), pos_integer()) :: {:ok, :ok} | {:error, String.t()}
  defnif move_allow_eviction(node, id)

  @doc "The slots for which this node has executed commands, with their number."
  @spec slot_commands(cluster_node()) :: [{non_neg_integer(), pos_integer()}]
  defnif slot_commands(node)

  @doc "The slots in a text of ranges, in ascending order."
  @spec slots_parse(String.t()) :: {:ok, [non_neg_integer()]} | {:error, String.t()}
  defnif slots_parse(text)

  @doc "Slots as a text of ranges."
  @spec slots_format([non_neg_integer()]) :: String.t()
  defnif slots_format(slots)

  @doc "Closes the engine of a cluster node's store. Its handle, sessions and listeners stay."
  @spec close_engine(store()) :: :ok | {:error, open_error()}
  defnif close_engine(store)

  @doc "Opens that engine again."
  @spec open_engine(store(), opening()) :: {:ok, store()} | {:error, open_error()}
  defnif open_engine(store, opening)

  @doc "Version of the native library."
  @spec version() :: String.t()
  defnif version()

  @doc """
  Sends the calling process `:ferric_log` whenever `take_log/0` has something new. Debug lines are
  produced only with `debug?`.
  """
  @spec subscribe_log(debug? :: boolean()) :: {:ok, :ok} | {:error, String.t()}
  defnif subscribe_log(debug?)

  @doc "Takes the lines that native code has logged, and the number dropped from a full queue."
  @spec take_log() :: {[{Logger.level(), String.t()}], dropped :: non_neg_integer()}
  defnif take_log()

  @doc "Sets the file mode creation mask of the whole process, and returns the one before."
  @spec umask(non_neg_integer()) :: non_neg_integer()
  defnif umask(mask)

  @doc """
  Has the calling process told by `{:ferric_signal, name}` of signals that ask the server to end, if the start script
  holds them back. If it does not, which `false` says, they are the virtual machine's business.
  """
  @spec await_signals() :: {:ok, boolean()} | {:error, String.t()}
  defnif await_signals()

  @doc """
  Runs the program of this operating system process anew in its place, with the same arguments and environment. What is
  still open is lost. Returns only if it fails, with the reason.
  """
  @spec run_anew() :: String.t()
  defnif run_anew()

  @doc "Validates the variables of an environment; see `FerricStore.Config.Environment`."
  @spec load_settings([{String.t(), String.t()}]) :: {:ok, map()} | {:error, String.t()}
  defnif load_settings(variables)

  @doc "Parses the value of a CONFIG parameter. An error says what the value must be."
  @spec parse_parameter(String.t(), String.t()) :: {:ok, term()} | {:error, String.t()}
  defnif parse_parameter(name, value)

  @doc "Checks an embedded store's parameters. Also returns the names of those without an effect."
  @spec resolve_parameters([{String.t(), String.t()}]) ::
          {:ok, {[{String.t(), String.t()}], [String.t()]}} | {:error, String.t()}
  defnif resolve_parameters(parameters)

  @doc "Sets the number of threads for stores opened from now on. 0 follows the machine's limits."
  @spec configure_threads(0..1024) :: pos_integer()
  defnif configure_threads(wanted)

  @doc "Starts the watchdog, or changes its timeout. 0 turns it off."
  @spec configure_watchdog(non_neg_integer()) :: {:ok, :ok} | {:error, String.t()}
  defnif configure_watchdog(timeout_s)

  @doc "What the threads of a stuck process are doing, and how long that has been known."
  @spec watchdog_alarm() :: %{age_ms: non_neg_integer(), threads: [String.t()]} | nil
  defnif watchdog_alarm()

  @doc "The table of our own errors, and Redis's codes for a server that is unavailable."
  @spec own_errors() :: {[FerricStore.Error.Table.row()], [String.t()]}
  defnif own_errors()

  @doc "The names of all variables that are settings."
  @spec setting_variables() :: [String.t()]
  defnif setting_variables()

  @doc "What `open/2` and `cancel/1` are given."
  @spec opening() :: opening()
  defnif opening()

  @doc "Ends an opening at its next step: `open/2` returns `:cancelled`, or the store if it is open already."
  @spec cancel(opening()) :: :ok
  defnif cancel(opening)

  @doc "Opens the store in `options.data_dir` and recovers it. Runs on a dirty scheduler; may take minutes."
  @spec open(map(), opening()) :: {:ok, store()} | {:error, open_error()}
  defnif open(options, opening)

  @doc "Drains and syncs the log and ends the engine's threads. May be called again."
  @spec close(store()) :: :ok | {:error, String.t()}
  defnif close(store)

  @doc """
  Starts the threads that serve the clients of the calling process. It gets `:ferric_shutdown` when one of them sends
  `SHUTDOWN`, and `:ferric_network_failed` when one of the threads has failed: then it has to start them anew.
  """
  @spec network(store()) :: :ended | {:ok, network()} | {:error, String.t()}
  defnif network(store)

  @doc """
  Serves the clients that arrive on a listening socket, given by its file descriptor. Their sockets have its options. The
  caller may close its own.
  """
  @spec serve(network(), non_neg_integer()) :: {:ok, :ok} | {:error, String.t()}
  defnif serve(network, descriptor)

  @typedoc "A port on which TLS clients arrive. It is closed with its network at the latest."
  @opaque tls_port :: reference()

  @typedoc "What a TLS port offers; see `TlsOptions` in `native/net`."
  @type tls_settings :: %{
          chain: [binary()],
          rsa: boolean(),
          schemes: [non_neg_integer()],
          tls12: boolean(),
          tls13: boolean(),
          client_auth:
            %{required: boolean(), authorities: [binary()], schemes: [non_neg_integer()]} | nil,
          certifier: pid()
        }

  @doc """
  As `serve/2`, for TLS. During handshakes the certifier gets `{:ferric_tls, request, question}`,
  and replies with `tls_answer/2`.
  """
  @spec serve_tls(network(), non_neg_integer(), tls_settings()) ::
          {:ok, tls_port()} | {:error, String.t()}
  defnif serve_tls(network, descriptor, settings)

  @doc "Uses other settings for the clients that arrive from now on."
  @spec tls_configure(tls_port(), tls_settings()) :: {:ok, :ok} | {:error, String.t()}
  defnif tls_configure(port, settings)

  @doc "Stops listening on a TLS port. Its connections stay."
  @spec tls_close(tls_port()) :: :ok
  defnif tls_close(port)

  @doc "Answers a handshake's question: with a signature, with `\"\"` for yes, or with a reason."
  @spec tls_answer(reference(), {:ok, binary()} | {:error, String.t()}) :: :ok
  defnif tls_answer(request, answer)

  @doc """
  Accepts nobody any more, and ends all connections, each when its command is done, but none later than after so many
  milliseconds.
  """
  @spec network_stop(network(), non_neg_integer()) :: :ok
  defnif network_stop(network, timeout)

  @doc "The users and cluster-wide settings that are in effect. See `FerricStore.Cluster.Catalog`."
  @spec catalog_items(store()) :: [{binary(), binary()}]
  defnif catalog_items(store)

  @doc "Refuses changes to this node's own items for so many milliseconds."
  @spec catalog_freeze(store(), non_neg_integer()) :: :ok
  defnif catalog_freeze(store, duration_ms)

  @doc "Whether clients must log in, whether protected mode is on, and `maxclients`."
  @spec access_settings(store()) :: {boolean(), boolean(), non_neg_integer()}
  defnif access_settings(store)

  @doc "Commits such items as the catalog that takes effect when the cluster is finalized."
  @spec catalog_adopt(store(), [{binary(), binary()}]) :: {:ok, :ok} | {:error, String.t()}
  defnif catalog_adopt(store, items)

  @doc "Whether clients have to log in before they can do anything."
  @spec needs_login(store()) :: boolean()
  defnif needs_login(store)

  @doc "Registers a client. A refused one is sent the reply and disconnected."
  @spec session(store(), map()) :: {:ok, session()} | {:refused, reply :: binary()}
  defnif session(store, client)

  @doc "Executes what is complete of the session's input and `data`; for a bounded time."
  @spec execute(session(), binary()) :: {replies :: binary(), wait(), next()}
  defnif execute(session, data)

  @doc "As `execute/2`, on a dirty scheduler and so without the bound on its time."
  @spec execute_dirty(session(), binary()) :: {replies :: binary(), wait(), next()}
  defnif execute_dirty(session, data)

  @typedoc "There is nothing to wait for, or there will be the message `{reference, :done}` or `{reference, {:failed, reason}}`."
  @type news :: :waiting | :done | :ended | {:failed, String.t()}

  @doc "Has `reference`, an alias of the calling process, told when the command can be called again that was called last."
  @spec await_news(session(), reference()) :: news()
  defnif await_news(session, reference)

  @doc "Has `reference`, an alias of the calling process, told when the log is durable up to a position."
  @spec await_durable(store(), wait(), reference()) :: news()
  defnif await_durable(store, position, reference)

  @typedoc "The arguments of a command; or, if they are many, the first two and the JSON of all."
  @type command :: [binary()] | {:json, first_two :: [binary()], binary()}

  @typedoc "Commands, or why one cannot be decoded, and the offset of the next batch if there is one."
  @type batch ::
          {:ok, [command() | {:error, String.t()}], pos_integer() | nil} | {:error, String.t()}

  @doc """
  Decodes a JSON array: one command if `offset` is nil, else the batch of commands that starts there.
  A command with more than `max_terms` arguments stays JSON.
  """
  @spec json_commands(binary(), non_neg_integer() | nil, pos_integer()) :: batch()
  defnif json_commands(text, offset, max_terms)

  @doc "As `json_commands/3`, on a dirty scheduler."
  @spec json_commands_dirty(binary(), non_neg_integer() | nil, pos_integer()) :: batch()
  defnif json_commands_dirty(text, offset, max_terms)

  @doc "Whether the command of this name may wait for other clients, as `BLPOP` does."
  @spec may_block(binary()) :: boolean()
  defnif may_block(name)

  @doc "Whether the command that starts with these two arguments may have so many in all."
  @spec accepts_arity([binary()], pos_integer()) :: boolean()
  defnif accepts_arity(first_two, count)

  @doc "What is wrong with a text that is to be JSON. Runs on a dirty scheduler."
  @spec json_error(binary()) :: String.t() | nil
  defnif json_error(text)

  @doc "A reply as JSON; with `encoded?` texts are in base64, but for `OK`."
  @spec json_reply(term(), encoded? :: boolean()) :: binary()
  defnif json_reply(reply, encoded?)

  @doc "As `json_reply/2`, on a dirty scheduler."
  @spec json_reply_dirty(term(), encoded? :: boolean()) :: binary()
  defnif json_reply_dirty(reply, encoded?)

  @doc "The bytes of `json_reply/2`, on a dirty scheduler."
  @spec json_reply_size(term(), encoded? :: boolean()) :: pos_integer()
  defnif json_reply_size(reply, encoded?)

  @doc "As `json_reply_dirty/2` with half of the memory, given `json_reply_size/2`."
  @spec json_reply_sized(term(), encoded? :: boolean(), pos_integer()) :: binary()
  defnif json_reply_sized(reply, encoded?, size)

  @doc "The next few messages for a client. All subscribers share the text of a long one."
  @spec messages(session()) :: [term()]
  defnif messages(session)

  @doc "A number that a key has for its present value alone; `nil` if there is none, or none in memory."
  @spec version_of(store(), database :: non_neg_integer(), binary()) ::
          non_neg_integer() | {:unconfirmed, non_neg_integer()} | nil
  defnif version_of(store, database, key)

  @doc """
  Sends `{reference, :done}` when this cluster node has every write that was acknowledged before
  the call, or `{reference, {:failed, reason}}`. An `:unconfirmed` version is current after that.
  """
  @spec await_barrier(store(), reference()) :: :waiting | {:failed, String.t()}
  defnif await_barrier(store, reference)

  @doc "Whether a session waits for the leader's reply to a command that may have had an effect."
  @spec is_in_doubt(session()) :: boolean()
  defnif is_in_doubt(session)

  @doc """
  Charges the memory of the replies that the caller has collected to its session, until the next
  call. Returns whether it may collect more.
  """
  @spec charge_collected(session(), non_neg_integer()) :: boolean()
  defnif charge_collected(session, bytes)

  @doc "Counts a command that the caller has refused for lack of memory."
  @spec count_memory_refusal(session()) :: :ok
  defnif count_memory_refusal(session)

  @doc "Charges the memory of request bodies to a session, until the next call."
  @spec charge_bodies(session(), non_neg_integer()) :: :ok
  defnif charge_bodies(session, bytes)

  @doc "Counts memory of a client's processes until the result is freed. Nil if it does not fit."
  @spec reserve_overhead(store(), pos_integer(), boolean()) :: reference() | nil
  defnif reserve_overhead(store, bytes, subscriber?)

  @doc "Counts a body or reply of a request that holds `own` bytes. False if memory is short."
  @spec hold_payload(reference(), non_neg_integer(), non_neg_integer()) :: boolean()
  defnif hold_payload(reservation, bytes, own)

  @doc "Ends `hold_payload/3` for these bytes."
  @spec release_payload(reference(), non_neg_integer()) :: :ok
  defnif release_payload(reservation, bytes)

  @doc "The bytes that arriving requests may take together, and those of the longest value."
  @spec memory_limits(store()) :: {input :: pos_integer(), value :: pos_integer()}
  defnif memory_limits(store)

  @doc "Ends the wait of a client for a key, if it has not ended yet."
  @spec end_wait(session()) :: :ok
  defnif end_wait(session)

  @doc "The same before the command's own timeout is over."
  @spec cancel_wait(session()) :: :ok
  defnif cancel_wait(session)

  @doc "Ends a session. It also ends with the process that has opened it, and with its store."
  @spec session_close(session()) :: :ok
  defnif session_close(session)

  @doc "Executes one command given as a list of arguments; its reply is a term."
  @spec call(session(), command()) :: {reply :: term(), wait(), next()}
  defnif call(session, arguments)

  @doc "As `call/2`, on a dirty scheduler."
  @spec call_dirty(session(), command()) :: {reply :: term(), wait(), next()}
  defnif call_dirty(session, arguments)

  @doc """
  As `call/2`, on one of the store's workers. The outcome arrives as `{reference, outcome}`, with
  `{:pairs, list}` in place of each map. Returns `nil` if the session has ended.
  """
  @spec call_long(session(), command(), reference()) :: reference() | nil
  defnif call_long(session, arguments, reference)

  @doc "Whether such a call is cancelled: it has no effect, and no outcome arrives."
  @spec cancel_call(reference()) :: boolean()
  defnif cancel_call(call)

  @doc "Asks the leader to kill the script that it runs for a session."
  @spec cancel_script(session()) :: :ok
  defnif cancel_script(session)

  @doc "Has the store closed when the calling process ends."
  @spec own(store()) :: :ok
  defnif own(store)

  @doc """
  As `call/2`. Also returns how many of the `following` commands were sent to a leader with it. If
  any were, `collect_round/1` returns the replies of all.
  """
  @spec call_ahead(session(), [binary()], [[binary()]]) ::
          {{reply :: term(), wait(), next()}, non_neg_integer()}
  defnif call_ahead(session, arguments, following)

  @doc """
  The replies that have arrived since the last call. After `:read`, the unanswered commands have had
  no effect. After `nil`, their outcome is unknown.
  """
  @spec collect_round(session()) :: {[term()], next() | nil}
  defnif collect_round(session)

  @doc "The keys that a command names. An invalid command has none."
  @spec command_keys([binary()]) :: [binary()]
  defnif command_keys(arguments)

  @doc "Whether a command can change any data."
  @spec may_write([binary()]) :: boolean()
  defnif may_write(arguments)

  @doc """
  Says that the calling process listens for clients. When `CONFIG SET` is to change parameters of the listeners, it gets
  the message `{:ferric_configure, number, [{name, value}]}`, and answers by `configured/3`.
  """
  @spec listens(store()) :: :ok
  defnif listens(store)

  @doc "Answers such a message: `nil` when it is done, else what is wrong."
  @spec configured(store(), non_neg_integer(), String.t() | nil) :: :ok
  defnif configured(store, number, wrong)

  @doc "Tells the Sentinel's subscribers of changes of leader and health since the last call."
  @spec publish_sentinel_events(store()) :: :ok
  defnif publish_sentinel_events(store)

  @doc "Disconnects the clients that have to go, being idle (`timeout`), too slow or too large."
  @spec dismiss(store()) :: :ok
  defnif dismiss(store)

  @doc "Disconnects the clients whose tokens have ended, or whose streams are no longer allowed."
  @spec review_access(store()) :: :ok
  defnif review_access(store)

  @doc """
  Starts a scrub, unless the store is being reopened. It has ended when `finished` in
  `scrub_status/1` reaches the ticket, and has been given up when `generation` differs.
  """
  @spec scrub(store()) :: {generation :: non_neg_integer(), ticket :: pos_integer()} | nil
  defnif scrub(store)

  @doc "The progress of the scrub in bytes, and a line for each corrupt file."
  @spec scrub_status(store()) :: %{
          generation: non_neg_integer(),
          finished: non_neg_integer(),
          done: non_neg_integer(),
          total: non_neg_integer(),
          rewritten: non_neg_integer(),
          error: String.t() | nil,
          corruption: [String.t()],
          earlier_corruption: [String.t()]
        }
  defnif scrub_status(store)

  @doc "The store's counters and sizes; see `FerricStore.HTTP.Metrics` for what they mean."
  @spec stats(store()) :: map()
  defnif stats(store)

  @type metric :: {name :: String.t(), counter? :: boolean(), help :: String.t(), key :: atom()}

  @doc "The Prometheus metrics whose values are keys of `stats/1`."
  @spec metrics() :: [metric()]
  defnif metrics()

  @doc "The newest entries of the slow log, at most so many: `id`, `at_us`, `micros`, `command` and `address` of each."
  @spec slow_commands(store(), non_neg_integer()) :: [map()]
  defnif slow_commands(store, count)

  @doc "The events that an auditor has not been told of yet: Unix times in milliseconds, and lines of text."
  @spec audit(store()) :: [{integer(), String.t()}]
  defnif audit(store)

  @stubs FerricStore.Native.Library.compile(@declared_nifs)

  @doc false
  def load do
    {module, binary} = @stubs
    path = Application.app_dir(:ferricstore, ["priv", "native", @library])

    if not :erlang.module_loaded(module),
      do: {:module, ^module} = :code.load_binary(module, ~c"", binary)

    Library.load(module, path)
  end
end
