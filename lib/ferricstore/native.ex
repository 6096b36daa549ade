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

  @on_load :load

  @library "libferric_nif"

  @typedoc "An open store. It stays open until `close/1`, or until nobody refers to it."
  @opaque store :: reference()

  @typedoc "One client of a store: protocol version, database, user, unfinished input. Belongs to its process."
  @opaque session :: reference()

  @typedoc "Log position in bytes up to which the log must be durable; 0 for nothing to wait for."
  @type wait :: non_neg_integer()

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

  @typedoc "A node of a cluster. It ends when nobody refers to it."
  @type cluster_node :: reference()

  @doc """
  Starts a node. The calling process gets `:ferric_reopen` when the store has to be closed and opened anew, and
  `{:ferric_standing, standing}` when another node leads, or none.
  """
  @spec cluster_start(map()) :: {:ok, cluster_node()} | {:error, String.t()}
  def cluster_start(_options), do: :erlang.nif_error(:nif_not_loaded)

  @doc "Waits so many milliseconds until the node belongs to a cluster; says what is missing if it does not."
  @spec cluster_wait(cluster_node(), non_neg_integer()) :: {:ok, :ok} | {:error, String.t()}
  def cluster_wait(_node, _patience), do: :erlang.nif_error(:nif_not_loaded)

  @doc "Has another node lead, if this one does. Whether one can."
  @spec cluster_hand_over(cluster_node()) :: boolean()
  def cluster_hand_over(_node), do: :erlang.nif_error(:nif_not_loaded)

  @doc "What the node knows of its cluster."
  @spec cluster_status(cluster_node()) :: map()
  def cluster_status(_node), do: :erlang.nif_error(:nif_not_loaded)

  @doc "Starts an operator's command on this node. `:not_yet` means that it may succeed later."
  @spec cluster_run(cluster_node(), atom() | tuple()) :: :ok | {:not_yet | :error, String.t()}
  def cluster_run(_node, _operation), do: :erlang.nif_error(:nif_not_loaded)

  @doc "Sends a request to the node with this name and address, and returns its response."
  @spec cluster_request(cluster_node(), {String.t(), String.t()}, binary(), pos_integer()) ::
          {:ok, binary()} | {:error, String.t()}
  def cluster_request(_node, _peer, _request, _timeout), do: :erlang.nif_error(:nif_not_loaded)

  @doc "Has other nodes' requests sent to the caller, as `{:ferric_request, caller, request}`."
  @spec cluster_accept_requests(cluster_node()) :: :ok
  def cluster_accept_requests(_node), do: :erlang.nif_error(:nif_not_loaded)

  @doc "Answers such a request."
  @spec cluster_respond(reference(), binary()) :: :ok
  def cluster_respond(_caller, _response), do: :erlang.nif_error(:nif_not_loaded)

  @doc "Version of the native library."
  @spec version() :: String.t()
  def version, do: :erlang.nif_error(:nif_not_loaded)

  @doc """
  Sends the calling process `:ferric_log` whenever `take_log/0` has something new. Debug lines are
  produced only with `debug?`.
  """
  @spec subscribe_log(debug? :: boolean()) :: {:ok, :ok} | {:error, String.t()}
  def subscribe_log(_debug?), do: :erlang.nif_error(:nif_not_loaded)

  @doc "Takes the lines that native code has logged, and the number dropped from a full queue."
  @spec take_log() :: {[{Logger.level(), String.t()}], dropped :: non_neg_integer()}
  def take_log, do: :erlang.nif_error(:nif_not_loaded)

  @doc "Sets the file mode creation mask of the whole process, and returns the one before."
  @spec umask(non_neg_integer()) :: non_neg_integer()
  def umask(_mask), do: :erlang.nif_error(:nif_not_loaded)

  @doc """
  Has the calling process told by `{:ferric_signal, name}` of signals that ask the server to end, if the start script
  holds them back. If it does not, which `false` says, they are the virtual machine's business.
  """
  @spec await_signals() :: {:ok, boolean()} | {:error, String.t()}
  def await_signals, do: :erlang.nif_error(:nif_not_loaded)

  @doc """
  Runs the program of this operating system process anew in its place, with the same arguments and environment. What is
  still open is lost. Returns only if it fails, with the reason.
  """
  @spec run_anew() :: String.t()
  def run_anew, do: :erlang.nif_error(:nif_not_loaded)

  @doc "Validates the variables of an environment; see `FerricStore.Config.Environment`."
  @spec load_settings([{String.t(), String.t()}]) :: {:ok, map()} | {:error, String.t()}
  def load_settings(_variables), do: :erlang.nif_error(:nif_not_loaded)

  @doc "Parses the value of a CONFIG parameter. An error says what the value must be."
  @spec parse_parameter(String.t(), String.t()) :: {:ok, term()} | {:error, String.t()}
  def parse_parameter(_name, _value), do: :erlang.nif_error(:nif_not_loaded)

  @doc "The names of all variables that are settings."
  @spec setting_variables() :: [String.t()]
  def setting_variables, do: :erlang.nif_error(:nif_not_loaded)

  @doc "What `open/2` and `cancel/1` are given."
  @spec opening() :: opening()
  def opening, do: :erlang.nif_error(:nif_not_loaded)

  @doc "Ends an opening at its next step: `open/2` returns `:cancelled`, or the store if it is open already."
  @spec cancel(opening()) :: :ok
  def cancel(_opening), do: :erlang.nif_error(:nif_not_loaded)

  @doc "Opens the store in `options.data_dir` and recovers it. Runs on a dirty scheduler; may take minutes."
  @spec open(map(), opening()) :: {:ok, store()} | {:error, open_error()}
  def open(_options, _opening), do: :erlang.nif_error(:nif_not_loaded)

  @doc "Drains and syncs the log and ends the engine's threads. May be called again."
  @spec close(store()) :: :ok | {:error, String.t()}
  def close(_store), do: :erlang.nif_error(:nif_not_loaded)

  @doc """
  Starts the threads that serve the clients of the calling process. It gets `:ferric_shutdown` when one of them sends
  `SHUTDOWN`, and `:ferric_network_failed` when one of the threads has failed: then it has to start them anew.
  """
  @spec network(store()) :: {:ok, network()} | {:error, String.t()}
  def network(_store), do: :erlang.nif_error(:nif_not_loaded)

  @doc """
  Serves the clients that arrive on a listening socket, given by its file descriptor. Their sockets have its options. The
  caller may close its own.
  """
  @spec serve(network(), non_neg_integer()) :: {:ok, :ok} | {:error, String.t()}
  def serve(_network, _descriptor), do: :erlang.nif_error(:nif_not_loaded)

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
  def serve_tls(_network, _descriptor, _settings), do: :erlang.nif_error(:nif_not_loaded)

  @doc "Uses other settings for the clients that arrive from now on."
  @spec tls_configure(tls_port(), tls_settings()) :: {:ok, :ok} | {:error, String.t()}
  def tls_configure(_port, _settings), do: :erlang.nif_error(:nif_not_loaded)

  @doc "Stops listening on a TLS port. Its connections stay."
  @spec tls_close(tls_port()) :: :ok
  def tls_close(_port), do: :erlang.nif_error(:nif_not_loaded)

  @doc "Answers a handshake's question: with a signature, with `\"\"` for yes, or with a reason."
  @spec tls_answer(reference(), {:ok, binary()} | {:error, String.t()}) :: :ok
  def tls_answer(_request, _answer), do: :erlang.nif_error(:nif_not_loaded)

  @doc """
  Accepts nobody any more, and ends all connections, each when its command is done, but none later than after so many
  milliseconds.
  """
  @spec network_stop(network(), non_neg_integer()) :: :ok
  def network_stop(_network, _patience), do: :erlang.nif_error(:nif_not_loaded)

  @doc "The users and cluster-wide settings that are in effect. See `FerricStore.Cluster.Catalog`."
  @spec catalog_items(store()) :: [{binary(), binary()}]
  def catalog_items(_store), do: :erlang.nif_error(:nif_not_loaded)

  @doc "Commits such items as the catalog that takes effect when the cluster is finalized."
  @spec catalog_adopt(store(), [{binary(), binary()}]) :: {:ok, :ok} | {:error, String.t()}
  def catalog_adopt(_store, _items), do: :erlang.nif_error(:nif_not_loaded)

  @doc "Whether clients have to log in before they can do anything."
  @spec needs_login(store()) :: boolean()
  def needs_login(_store), do: :erlang.nif_error(:nif_not_loaded)

  @doc "Registers a client. A refused one is sent the reply and disconnected."
  @spec session(store(), map()) :: {:ok, session()} | {:refused, reply :: binary()}
  def session(_store, _client), do: :erlang.nif_error(:nif_not_loaded)

  @doc "Executes what is complete of the session's input and `data`; for a bounded time."
  @spec execute(session(), binary()) :: {replies :: binary(), wait(), next()}
  def execute(_session, _data), do: :erlang.nif_error(:nif_not_loaded)

  @doc "As `execute/2`, on a dirty scheduler and so without the bound on its time."
  @spec execute_dirty(session(), binary()) :: {replies :: binary(), wait(), next()}
  def execute_dirty(_session, _data), do: :erlang.nif_error(:nif_not_loaded)

  @typedoc "There is nothing to wait for, or there will be the message `{reference, :done}` or `{reference, {:failed, reason}}`."
  @type news :: :waiting | :done | {:failed, String.t()}

  @doc "Has `reference`, an alias of the calling process, told when the command can be called again that was called last."
  @spec await_news(session(), reference()) :: news()
  def await_news(_session, _reference), do: :erlang.nif_error(:nif_not_loaded)

  @doc "Has `reference`, an alias of the calling process, told when the log is durable up to a position."
  @spec await_durable(store(), wait(), reference()) :: news()
  def await_durable(_store, _position, _reference), do: :erlang.nif_error(:nif_not_loaded)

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
  def json_commands(_text, _offset, _max_terms), do: :erlang.nif_error(:nif_not_loaded)

  @doc "As `json_commands/3`, on a dirty scheduler."
  @spec json_commands_dirty(binary(), non_neg_integer() | nil, pos_integer()) :: batch()
  def json_commands_dirty(_text, _offset, _max_terms), do: :erlang.nif_error(:nif_not_loaded)

  @doc "Whether the command of this name may wait for other clients, as `BLPOP` does."
  @spec may_block(binary()) :: boolean()
  def may_block(_name), do: :erlang.nif_error(:nif_not_loaded)

  @doc "Whether the command that starts with these two arguments may have so many in all."
  @spec accepts_arity([binary()], pos_integer()) :: boolean()
  def accepts_arity(_first_two, _count), do: :erlang.nif_error(:nif_not_loaded)

  @doc "What is wrong with a text that is to be JSON. Runs on a dirty scheduler."
  @spec json_error(binary()) :: String.t() | nil
  def json_error(_text), do: :erlang.nif_error(:nif_not_loaded)

  @doc "A reply as JSON; with `encoded?` texts are in base64, but for `OK`."
  @spec json_reply(term(), encoded? :: boolean()) :: binary()
  def json_reply(_reply, _encoded?), do: :erlang.nif_error(:nif_not_loaded)

  @doc "As `json_reply/2`, on a dirty scheduler."
  @spec json_reply_dirty(term(), encoded? :: boolean()) :: binary()
  def json_reply_dirty(_reply, _encoded?), do: :erlang.nif_error(:nif_not_loaded)

  @doc "What has been published to a client, as terms; as much of it as a reply may have."
  @spec messages(session()) :: [term()]
  def messages(_session), do: :erlang.nif_error(:nif_not_loaded)

  @doc "A number that a key has for its present value alone; `nil` if there is none, or none in memory."
  @spec version_of(store(), database :: non_neg_integer(), binary()) :: non_neg_integer() | nil
  def version_of(_store, _database, _key), do: :erlang.nif_error(:nif_not_loaded)

  @doc "Ends the wait of a client for a key, if it has not ended yet."
  @spec end_wait(session()) :: :ok
  def end_wait(_session), do: :erlang.nif_error(:nif_not_loaded)

  @doc "Forgets a client."
  @spec session_close(session()) :: :ok
  def session_close(_session), do: :erlang.nif_error(:nif_not_loaded)

  @doc "Executes one command given as a list of arguments; its reply is a term."
  @spec call(session(), command()) :: {reply :: term(), wait(), next()}
  def call(_session, _arguments), do: :erlang.nif_error(:nif_not_loaded)

  @doc "As `call/2`, on a dirty scheduler."
  @spec call_dirty(session(), command()) :: {reply :: term(), wait(), next()}
  def call_dirty(_session, _arguments), do: :erlang.nif_error(:nif_not_loaded)

  @doc """
  Says that the calling process listens for clients. When `CONFIG SET` is to change parameters of the listeners, it gets
  the message `{:ferric_configure, number, [{name, value}]}`, and answers by `configured/3`.
  """
  @spec listens(store()) :: :ok
  def listens(_store), do: :erlang.nif_error(:nif_not_loaded)

  @doc "Answers such a message: `nil` when it is done, else what is wrong."
  @spec configured(store(), non_neg_integer(), String.t() | nil) :: :ok
  def configured(_store, _number, _wrong), do: :erlang.nif_error(:nif_not_loaded)

  @doc "Disconnects the clients that have to go, being idle (`timeout`), too slow or too large."
  @spec dismiss(store()) :: :ok
  def dismiss(_store), do: :erlang.nif_error(:nif_not_loaded)

  @doc "What operators should hear of, each told once: whether it is bad, and a line."
  @spec notices(store()) :: [{boolean(), String.t()}]
  def notices(_store), do: :erlang.nif_error(:nif_not_loaded)

  @doc "Starts a scrub. It has ended when `finished` in `scrub_status/1` reaches the result."
  @spec scrub(store()) :: pos_integer()
  def scrub(_store), do: :erlang.nif_error(:nif_not_loaded)

  @doc "The progress of the scrub in bytes, and a line for each corrupt file."
  @spec scrub_status(store()) :: %{
          finished: non_neg_integer(),
          done: non_neg_integer(),
          total: non_neg_integer(),
          rewritten: non_neg_integer(),
          error: String.t() | nil,
          corruption: [String.t()]
        }
  def scrub_status(_store), do: :erlang.nif_error(:nif_not_loaded)

  @doc "The store's counters and sizes; see `FerricStore.HTTP.Metrics` for what they mean."
  @spec stats(store()) :: map()
  def stats(_store), do: :erlang.nif_error(:nif_not_loaded)

  @doc "The newest entries of the slow log, at most so many: `id`, `at_us`, `micros`, `command` and `address` of each."
  @spec slow_commands(store(), non_neg_integer()) :: [map()]
  def slow_commands(_store, _count), do: :erlang.nif_error(:nif_not_loaded)

  @doc "The events that an auditor has not been told of yet: Unix times in milliseconds, and lines of text."
  @spec audit(store()) :: [{integer(), String.t()}]
  def audit(_store), do: :erlang.nif_error(:nif_not_loaded)

  @doc false
  def load do
    path = Application.app_dir(:ferricstore, ["priv", "native", @library])
    :erlang.load_nif(String.to_charlist(path), 0)
  end
end
