defmodule FerricStore.Test.FunctionTable do
  @moduledoc """
  One row for each function of `FerricStore`, for `FerricStore.CompositionTest`.

  A row has the function's kind and its arguments, without trailing options. It also stands for the
  variant that ends in `!` and for every lower arity, which gets a prefix of the arguments. The kind
  says what the function does inside a transaction:

    * `:read` - returns its usual result and changes nothing
    * `:varies` - the same, but its result depends on the time or on chance
    * `:write` - returns `:queued`, and takes effect once at the commit
    * `:script` - the same, and returns an error if scripting is disabled
    * `:script_read` - as `:read`, and returns an error if scripting is disabled
    * `:direct` - returns its usual result, and takes effect once at the commit
    * `:refused` - raises and changes nothing
  """

  @type kind :: :read | :varies | :write | :script | :direct | :refused | :script_read

  @far 4_102_444_800
  @count "return redis.call('INCR', 'number')"

  @doc "The commands that create the data for a row: a few strings, and the keys that it names."
  @spec fixture([term()]) :: [[term()]]
  def fixture(arguments) do
    named = inspect(arguments)
    names? = fn [_name, key | _rest] -> named =~ inspect(key) end
    streams = if named =~ ~s("stream"), do: streams(), else: []
    series = if named =~ ~r/"series"|"room=hall"/, do: series(), else: []
    strings = ~w(MSET text hello number 10 held 42 bits a)
    [strings | Enum.filter(values(), names?)] ++ streams ++ series
  end

  @doc "The commands that load the scripts which rows of the kind `:script` call."
  @spec scripts() :: [[term()]]
  def scripts,
    do: [~w(FUNCTION FLUSH), ["FUNCTION", "LOAD", library("old")], ["SCRIPT", "LOAD", @count]]

  defp values do
    [
      ~w(SET expiring value EXAT #{@far}),
      ~w(RPUSH list 3 1 2),
      ~w(HSET hash field 1 expiring 2),
      ~w(HEXPIREAT hash #{@far} FIELDS 1 expiring),
      ~w(SADD set a b),
      ~w(SADD single a),
      ~w(ZADD scores 1 a 2 b),
      ~w(GEOADD places 13.4 52.5 berlin 2.35 48.86 paris),
      ~w(PFADD unique a b),
      ~w(FT.CREATE index PREFIX 1 hash SCHEMA field NUMERIC),
      ~w(BF.ADD bloom a),
      ~w(CF.ADD cuckoo a),
      ~w(CMS.INITBYDIM counts 10 2),
      ~w(CMS.INCRBY counts a 1),
      ~w(CMS.INITBYDIM more_counts 10 2),
      ~w(TOPK.RESERVE top 3),
      ~w(TOPK.ADD top a),
      ~w(TDIGEST.CREATE digest),
      ~w(TDIGEST.ADD digest 1 2 3),
      ~w(VADD vectors VALUES 2 1 0 a SETATTR {})
    ]
  end

  defp streams do
    [
      ~w(XADD stream #{@far}000-1 field 1),
      ~w(XADD stream #{@far}000-2 field 2),
      ~w(XGROUP CREATE stream group 0),
      ~w(XREADGROUP GROUP group ada COUNT 1 STREAMS stream >)
    ]
  end

  # The hash tags give the keys of a rule the same slot.
  defp series do
    [
      ~w(TS.CREATE series LABELS room hall),
      ~w(TS.CREATE {series}:sums),
      ~w(TS.CREATE {series}:spare),
      ~w(TS.CREATERULE series {series}:sums AGGREGATION sum 10),
      ~w(TS.MADD series 1 1.5 series 12 2.5)
    ]
  end

  @doc "The rows by name, or by name and arity where arities differ in more than their defaults."
  @spec rows() :: %{(atom() | {atom(), arity()}) => {kind(), [term()]}}
  def rows do
    for {kind, rows} <- [read: reads(), write: writes()] ++ others(),
        {name, arguments} <- rows,
        into: %{},
        do: {name, {kind, arguments}}
  end

  defp library(name) do
    "#!lua name=#{name}\nredis.register_function('#{name}', function() #{@count} end)"
  end

  defp others do
    increment = fn -> FerricStore.incr("number") && :done end

    [
      varies: [
        stats: [FerricStore],
        randomkey: [],
        changes_cursor: [],
        ttl: ["expiring"],
        pttl: ["expiring"],
        httl: ["hash", "expiring"],
        hpttl: ["hash", "expiring"],
        hrandfield: ["hash", 1],
        object_idletime: ["text"],
        memory_usage: ["text"],
        keys: ["*"],
        scan: [0],
        xpending_range: ["stream", "group", "-", "+", 10],
        xinfo_consumers: ["stream", "group"]
      ],
      script_read: [script_load: ["return 1"]],
      script: [
        eval: [@count, [], []],
        evalsha: [Base.encode16(:crypto.hash(:sha, @count), case: :lower), [], []],
        fcall: ["old", [], []],
        function_load: [library("new")]
      ],
      direct: [
        {{:fetch, 3}, ["computed", 60, fn -> {:a, :term} end]},
        {{:fetch, 4}, ["computed", 60, fn -> {:a, :term} end]},
        cas: ["text", "hello", "bye"],
        rate_limit: ["limit", 5, 3_600_000],
        extend_lock: ["held", 42, 60_000],
        transaction: [increment],
        pipeline: [increment]
      ],
      refused: [
        lock: ["lock", increment],
        subscribe: ["other"],
        psubscribe: ["other*"],
        subscribe_keys: ["other*"],
        unsubscribe: ["left"],
        punsubscribe: ["left*"],
        unsubscribe_keys: ["left*"],
        start_link: [[name: __MODULE__, data_dir: :memory]]
      ]
    ]
  end

  defp reads do
    [
      child_spec: [[data_dir: :memory]],
      fetch: ["text"],
      fetch_term!: ["text"],
      get: ["text"],
      mget: [["text", "missing"]],
      strlen: ["text"],
      digest: ["text"],
      getrange: ["text", 1, 2],
      lcs: ["text", "expiring"],
      exists: ["text"],
      touch: ["text"],
      type: ["list"],
      scan_stream: [],
      changes: ["$"],
      search: ["index", "*"],
      object_encoding: ["number"],
      dbsize: [],
      expiretime: ["expiring"],
      pexpiretime: ["expiring"],
      hget: ["hash", "field"],
      hmget: ["hash", ["field"]],
      hgetall: ["hash"],
      hkeys: ["hash"],
      hvals: ["hash"],
      hlen: ["hash"],
      hstrlen: ["hash", "field"],
      hexists: ["hash", "field"],
      hscan: ["hash", 0],
      hexpiretime: ["hash", "expiring"],
      hpexpiretime: ["hash", "expiring"],
      llen: ["list"],
      lindex: ["list", 1],
      lrange: ["list", 0, -1],
      lpos: ["list", 1],
      sort: ["list"],
      scard: ["set"],
      sismember: ["set", "a"],
      smismember: ["set", ["a", "z"]],
      smembers: ["single"],
      srandmember: ["single", 1],
      sinter: [["set", "single"]],
      sintercard: [["set", "single"]],
      sunion: [["single", "missing"]],
      sdiff: [["set", "single"]],
      sscan: ["single", 0],
      zcard: ["scores"],
      zscore: ["scores", "a"],
      zmscore: ["scores", ["a"]],
      zrank: ["scores", "a"],
      zrevrank: ["scores", "a"],
      zrange: ["scores", 0, -1],
      zcount: ["scores", 0, 5],
      geopos: ["places", ["paris"]],
      geodist: ["places", "berlin", "paris"],
      geosearch: ["places", "paris", [radius: 1000]],
      geohash: ["places", "paris"],
      xlen: ["stream"],
      xrange: ["stream", "-", "+"],
      xrevrange: ["stream", "+", "-"],
      xread: [%{"stream" => 0}],
      xpending: ["stream", "group"],
      xinfo_stream: ["stream"],
      xinfo_groups: ["stream"],
      getbit: ["bits", 1],
      bitcount: ["bits"],
      bitpos: ["bits", 1],
      pfcount: [["unique", "missing"]],
      bf_exists: ["bloom", "a"],
      bf_mexists: ["bloom", ["a"]],
      bf_card: ["bloom"],
      bf_info: ["bloom"],
      cf_exists: ["cuckoo", "a"],
      cf_mexists: ["cuckoo", ["a"]],
      cf_count: ["cuckoo", "a"],
      cf_info: ["cuckoo"],
      cms_query: ["counts", "a"],
      cms_info: ["counts"],
      topk_query: ["top", "a"],
      topk_list: ["top"],
      topk_info: ["top"],
      tdigest_quantile: ["digest", 0.5],
      tdigest_cdf: ["digest", 2],
      tdigest_min: ["digest"],
      tdigest_max: ["digest"],
      tdigest_trimmed_mean: ["digest", 0.1, 0.9],
      tdigest_info: ["digest"],
      ts_get: ["series"],
      ts_mget: ["room=hall"],
      ts_range: ["series", "-", "+"],
      ts_revrange: ["series", "-", "+"],
      ts_mrange: ["-", "+", "room=hall"],
      ts_mrevrange: ["-", "+", "room=hall"],
      ts_nrange: [["series", "{series}:sums"], "-", "+"],
      ts_nrevrange: [["series", "{series}:sums"], "-", "+"],
      ts_read: ["series", 0],
      ts_info: ["series"],
      ts_queryindex: ["room=hall"],
      ts_querylabels: ["room=hall"],
      vsim: ["vectors", [1, 1]],
      vismember: ["vectors", "a"],
      vcard: ["vectors"],
      vdim: ["vectors"],
      vemb: ["vectors", "a"],
      vgetattr: ["vectors", "a"],
      vrange: ["vectors", "-", "+"],
      vrandmember: ["vectors", 1],
      vlinks: ["vectors", "a"],
      vinfo: ["vectors"]
    ]
  end

  defp writes do
    first = "#{@far}000-1"

    [
      command: [["INCR", "number"]],
      publish: ["news", "hello"],
      put: ["new", {:a, :term}],
      set: ["new", 1],
      setnx: ["new", 1],
      setex: ["new", 60, 1],
      psetex: ["new", 60_000, 1],
      getdel: ["text"],
      delex: ["text", [ifeq: "hello"]],
      delifeq: ["text", "hello"],
      increx: ["number", [ubound: 99]],
      msetex: [%{"new" => 1}, [nx: true]],
      getex: ["text", [ex: 60]],
      getset: ["text", "bye"],
      mset: [%{"new" => 1}],
      msetnx: [%{"new" => 1}],
      append: ["text", "!"],
      setrange: ["text", 1, "a"],
      incr: ["number"],
      decr: ["number"],
      incrby: ["number", 2],
      decrby: ["number", 2],
      incrbyfloat: ["number", 0.5],
      del: ["text"],
      unlink: ["text"],
      rename: ["text", "new"],
      renamenx: ["text", "new"],
      copy: ["text", "new"],
      move: ["text", 1],
      flushdb: [],
      flushall: [],
      swapdb: [0, 1],
      expire: ["text", 60],
      pexpire: ["text", 60_000],
      expireat: ["text", @far],
      pexpireat: ["text", @far * 1000],
      persist: ["expiring"],
      hset: ["hash", %{"new" => 1}],
      hsetnx: ["hash", "new", 1],
      hdel: ["hash", "field"],
      hincrby: ["hash", "field", 1],
      hincrbyfloat: ["hash", "field", 0.5],
      hsetex: ["hash", %{"new" => 1}],
      hgetex: ["hash", "field", [exat: @far]],
      hgetdel: ["hash", "field"],
      hexpire: ["hash", 60, "field"],
      hpexpire: ["hash", 60_000, "field"],
      hexpireat: ["hash", @far, "field"],
      hpexpireat: ["hash", @far * 1000, "field"],
      hpersist: ["hash", "expiring"],
      lpush: ["list", 4],
      rpush: ["list", 4],
      lpushx: ["list", 4],
      rpushx: ["list", 4],
      lpop: ["list"],
      rpop: ["list"],
      lmpop: [["list"], :left],
      lset: ["list", 0, 4],
      linsert: ["list", :before, 1, 4],
      lrem: ["list", 1, 1],
      ltrim: ["list", 1, -1],
      lmove: ["list", "new", :left, :left],
      blpop: ["list", 1],
      brpop: ["list", 1],
      blmove: ["list", "new", :left, :left, 1],
      sadd: ["set", "c"],
      srem: ["set", "a"],
      spop: ["single", 1],
      smove: ["set", "new", "a"],
      sinterstore: ["new", ["set", "single"]],
      sunionstore: ["new", ["set", "single"]],
      sdiffstore: ["new", ["set", "single"]],
      zadd: ["scores", %{"c" => 3}],
      zincrby: ["scores", 1, "a"],
      zrem: ["scores", "a"],
      zremrangebyscore: ["scores", 0, 1],
      zpopmin: ["scores", 1],
      zpopmax: ["scores", 1],
      bzpopmin: ["scores", 1],
      bzpopmax: ["scores", 1],
      geoadd: ["places", [{"rome", 12.5, 41.9}]],
      geosearchstore: ["new", "places", "paris", [radius: 1000]],
      xadd: ["stream", %{"field" => 3}],
      xtrim: ["stream", [maxlen: 1]],
      xdel: ["stream", first],
      xgroup_create: ["stream", "new", "$"],
      xgroup_setid: ["stream", "group", 0],
      xgroup_destroy: ["stream", "group"],
      xgroup_createconsumer: ["stream", "group", "grace"],
      xgroup_delconsumer: ["stream", "group", "ada"],
      xreadgroup: ["group", "grace", %{"stream" => ">"}],
      xdelex: ["stream", first],
      xackdel: ["stream", "group", first],
      xnack: ["stream", "group", :fail, first],
      xcfgset: ["stream", [maxsize: 5]],
      xack: ["stream", "group", first],
      xclaim: ["stream", "group", "grace", 0, first],
      xautoclaim: ["stream", "group", "grace", 0, "0-0"],
      setbit: ["bits", 0, 1],
      bitop: [:not, "new", "bits"],
      bitfield: ["bits", [{:incrby, :u8, 0, 1}]],
      pfadd: ["unique", "c"],
      pfmerge: ["new", "unique"],
      bf_reserve: ["new", 0.01, 100],
      bf_add: ["bloom", "b"],
      bf_madd: ["bloom", ["b"]],
      cf_reserve: ["new", 100],
      cf_add: ["cuckoo", "b"],
      cf_addnx: ["cuckoo", "b"],
      cf_del: ["cuckoo", "a"],
      cms_initbydim: ["new", 10, 2],
      cms_initbyprob: ["new", 0.1, 0.1],
      cms_incrby: ["counts", %{"a" => 1}],
      cms_merge: ["more_counts", ["counts"]],
      topk_reserve: ["new", 3],
      topk_add: ["top", "b"],
      topk_incrby: ["top", %{"a" => 2}],
      create_index: ["created", [field: :tag]],
      drop_index: ["index"],
      tdigest_create: ["new"],
      tdigest_add: ["digest", 4],
      tdigest_merge: ["new", ["digest"]],
      tdigest_reset: ["digest"],
      ts_create: ["new"],
      ts_alter: ["series", [retention: 5]],
      ts_add: ["series", 25, 3.5],
      ts_madd: [[{"series", {25, 3.5}}]],
      ts_incrby: ["counter", 1, [timestamp: 25]],
      ts_decrby: ["counter", 1, [timestamp: 25]],
      ts_del: ["series", 0, 5],
      ts_createrule: ["series", "{series}:spare", :max, 10],
      ts_deleterule: ["series", "{series}:sums"],
      vadd: ["vectors", [0, 1], "b"],
      vrem: ["vectors", "a"],
      vsetattr: ["vectors", "a", "[]"]
    ]
  end
end
