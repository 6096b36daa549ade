//! The parts of COMMAND DOCS that are not in the table's rows: arguments and deprecations.
//!
//! The structure is Redis's, so that clients can show the same hints as for Redis. The notation is
//! explained in [`super::synopsis`].

/// A command that has a better successor.
pub struct Deprecation {
    /// The version that deprecated the command.
    pub since: &'static str,
    /// The replacement.
    pub replaced_by: &'static str,
}

/// The command's arguments in the notation of [`super::synopsis`]; empty when it has none.
pub fn synopsis(full_name: &str) -> &'static str {
    let found = SYNOPSES.binary_search_by(|(name, _)| (*name).cmp(full_name));
    found.map_or("", |at| SYNOPSES[at].1)
}

/// The command's deprecation, if any.
pub fn deprecation(full_name: &str) -> Option<Deprecation> {
    let (since, replaced_by) = match full_name {
        "hmset" => ("4.0.0", "`HSET` with several fields"),
        "getset" => ("6.2.0", "`SET` with `GET`"),
        "cluster|slaves" => ("5.0.0", "`CLUSTER REPLICAS`"),
        "cluster|slots" => ("7.0.0", "`CLUSTER SHARDS`"),
        "rpoplpush" => ("6.2.0", "`LMOVE` with the `RIGHT` and `LEFT` arguments"),
        "substr" => ("2.0.0", "`GETRANGE`"),
        "zrevrange" => ("6.2.0", "`ZRANGE` with the `REV` argument"),
        "zrangebyscore" => ("6.2.0", "`ZRANGE` with the `BYSCORE` argument"),
        "zrevrangebyscore" => ("6.2.0", "`ZRANGE` with the `REV` and `BYSCORE` arguments"),
        "zrangebylex" => ("6.2.0", "`ZRANGE` with the `BYLEX` argument"),
        "zrevrangebylex" => ("6.2.0", "`ZRANGE` with the `REV` and `BYLEX` arguments"),
        "georadius" => ("6.2.0", "`GEOSEARCH` and `GEOSEARCHSTORE` with the `BYRADIUS` argument"),
        "georadius_ro" => ("6.2.0", "`GEOSEARCH` with the `BYRADIUS` argument"),
        "georadiusbymember" => (
            "6.2.0",
            "`GEOSEARCH` and `GEOSEARCHSTORE` with the `BYRADIUS` and `FROMMEMBER` arguments",
        ),
        "georadiusbymember_ro" => {
            ("6.2.0", "`GEOSEARCH` with the `BYRADIUS` and `FROMMEMBER` arguments")
        }
        _ => return None,
    };
    Some(Deprecation { since, replaced_by })
}

const RESTORE: &str = "key:key ttl:integer serialized-value:string [REPLACE]@3.0.0 [ABSTTL]@5.0.0 \
         [IDLETIME~seconds:integer]@5.0.0 [FREQ~frequency:integer]@5.0.0";

/// Names and synopses, sorted by name.
const SYNOPSES: &[(&str, &str)] = &[
    ("acl|cat", "[categoryname:string]"),
    ("acl|deluser", "username:string+"),
    ("acl|dryrun", "username:string command:string [arg:string+]"),
    ("acl|genpass", "[bits:integer]"),
    ("acl|getuser", "username:string"),
    ("acl|log", "[operation=<count:integer | RESET>]"),
    ("acl|setuser", "username:string [rule:string+]"),
    ("append", "key:key value:string"),
    ("auth", "[username:string]@6.0.0 password:string"),
    ("bf.add", "key:key item:string"),
    ("bf.card", "key:key"),
    ("bf.debug", "key:key"),
    ("bf.exists", "key:key item:string"),
    ("bf.info", "key:key [single_value=<CAPACITY | SIZE | FILTERS | ITEMS | EXPANSION>]"),
    (
        "bf.insert",
        "key:key [CAPACITY~capacity:integer] [ERROR~error:double] [EXPANSION~expansion:integer] \
         [NOCREATE] [NONSCALING] ITEMS~item:string+",
    ),
    ("bf.loadchunk", "key:key iterator:integer data:string"),
    ("bf.madd", "key:key item:string+"),
    ("bf.mexists", "key:key item:string+"),
    (
        "bf.reserve",
        "key:key error_rate:double capacity:integer [EXPANSION~expansion:integer] [NONSCALING]",
    ),
    ("bf.scandump", "key:key iterator:integer"),
    ("bgsave", "[SCHEDULE]@3.2.2"),
    ("bitcount", "key:key [index=(start:integer end:integer [index_unit=<BYTE | BIT>]@7.0.0)]"),
    (
        "bitfield",
        "key:key [operation=<GET~encoding_offset=(encoding:string offset:integer) | \
         write=([OVERFLOW~wrap_sat_fail=<WRAP | SAT | FAIL>] write_operation=<\
         SET~encoding_offset_value=(encoding:string offset:integer value:integer) | \
         INCRBY~encoding_offset_increment=(encoding:string offset:integer increment:integer)>)>+]",
    ),
    ("bitfield_ro", "key:key [GET~encoding_offset=(encoding:string offset:integer)++]"),
    (
        "bitop",
        "operation=<AND | OR | XOR | NOT | DIFF@8.2.0 | DIFF1@8.2.0 | ANDOR@8.2.0 | ONE@8.2.0> \
         destkey:key key:key#1+",
    ),
    (
        "bitpos",
        "key:key bit:integer [index=(start:integer [end_index=(end:integer \
         [index_unit=<BYTE | BIT>]@7.0.0)])]",
    ),
    (
        "blmove",
        "source:key destination:key wherefrom=<LEFT | RIGHT> whereto=<LEFT | RIGHT> timeout:double",
    ),
    (
        "blmovem",
        "source:key destination:key#1 wherefrom=<LEFT | RIGHT> whereto=<LEFT | RIGHT> \
         timeout:double [how-many=(selector=<COUNT~count:integer | EXACTLY~exactly:integer> \
         ordering=<OBO | BULK>)]",
    ),
    (
        "blmpop",
        "timeout:double numkeys:integer key:key+ where=<LEFT | RIGHT> [COUNT~count:integer]",
    ),
    ("blpop", "key:key+ timeout:double"),
    ("brpop", "key:key+ timeout:double"),
    ("brpoplpush", "source:key destination:key timeout:double"),
    ("bzmpop", "timeout:double numkeys:integer key:key+ where=<MIN | MAX> [COUNT~count:integer]"),
    ("bzpopmax", "key:key+ timeout:double"),
    ("bzpopmin", "key:key+ timeout:double"),
    ("cf.add", "key:key item:string"),
    ("cf.addnx", "key:key item:string"),
    ("cf.compact", "key:key"),
    ("cf.count", "key:key item:string"),
    ("cf.debug", "key:key"),
    ("cf.del", "key:key item:string"),
    ("cf.exists", "key:key item:string"),
    ("cf.info", "key:key"),
    ("cf.insert", "key:key [CAPACITY~capacity:integer] [NOCREATE] ITEMS~item:string+"),
    ("cf.insertnx", "key:key [CAPACITY~capacity:integer] [NOCREATE] ITEMS~item:string+"),
    ("cf.loadchunk", "key:key iterator:integer data:string"),
    ("cf.mexists", "key:key item:string+"),
    (
        "cf.reserve",
        "key:key capacity:integer [BUCKETSIZE~bucketsize:integer] \
         [MAXITERATIONS~maxiterations:integer] [EXPANSION~expansion:integer]",
    ),
    ("cf.scandump", "key:key iterator:integer"),
    ("client|caching", "mode=<YES | NO>"),
    ("client|capa", "capability:string+"),
    (
        "client|kill",
        "filter=<ip:port:string!2.8.12 | new-format=<[ID~client-id:integer]@2.8.12 | \
         [TYPE~normal_master_slave_pubsub=<NORMAL | MASTER@3.2.0 | SLAVE | \
         REPLICA@5.0.0 | PUBSUB>]@2.8.12 | [USER~username:string] | \
         [ADDR~ip:port:string] | [LADDR~ip:port:string]@6.2.0 | \
         [SKIPME~yes/no:string]>+>",
    ),
    (
        "client|list",
        "[TYPE~normal_master_replica_pubsub=<NORMAL | MASTER | REPLICA | \
         PUBSUB>]@5.0.0 [ID~id=(client-id:integer+)]@6.2.0",
    ),
    ("client|no-evict", "enabled=<ON | OFF>"),
    ("client|no-touch", "enabled=<ON | OFF>"),
    ("client|pause", "timeout:integer [mode=<WRITE | ALL>]@6.2.0"),
    ("client|reply", "on_off_skip=<ON | OFF | SKIP>"),
    ("client|setinfo", "attr=<LIB-NAME~libname:string | LIB-VER~libver:string>"),
    ("client|setname", "connection-name:string"),
    ("cluster|addslots", "slot:integer+"),
    ("cluster|addslotsrange", "start-slot_end-slot=(start-slot:integer end-slot:integer)+"),
    ("cluster|count-failure-reports", "node-id:string"),
    ("cluster|countkeysinslot", "slot:integer"),
    ("cluster|delslots", "slot:integer+"),
    ("cluster|delslotsrange", "start-slot_end-slot=(start-slot:integer end-slot:integer)+"),
    ("cluster|failover", "[options=<FORCE | TAKEOVER>]"),
    ("cluster|forget", "node-id:string"),
    ("cluster|getkeysinslot", "slot:integer count:integer"),
    ("cluster|keyslot", "key:string"),
    ("cluster|meet", "ip:string port:integer [cluster_bus_port:integer]@4.0.0"),
    ("cluster|replicas", "node-id:string"),
    ("cluster|replicate", "node-id:string"),
    ("cluster|reset", "[hard_soft=<HARD | SOFT>]"),
    ("cluster|set-config-epoch", "config-epoch:integer"),
    (
        "cluster|setslot",
        "slot:integer subcommand=<IMPORTING~node-id:string | MIGRATING~node-id:string | \
         NODE~node-id:string | STABLE>",
    ),
    ("cluster|slaves", "node-id:string"),
    (
        "cluster|slot-stats",
        "filter=<SLOTSRANGE~slotsrange=(start-slot:integer end-slot:integer) | \
         ORDERBY~orderby=(metric:string [LIMIT~limit:integer] [order=<ASC | DESC>])>",
    ),
    ("cms.incrby", "key:key items=(item:string increment:integer)+"),
    ("cms.info", "key:key"),
    ("cms.initbydim", "key:key width:integer depth:integer"),
    ("cms.initbyprob", "key:key error:double probability:double"),
    (
        "cms.merge",
        "destination:key numKeys:integer source:key#1+ [WEIGHTS~weight=(weight:integer+)]",
    ),
    ("cms.query", "key:key item:string+"),
    ("commandlog|get", "count:integer type=<SLOW | LARGE-REQUEST | LARGE-REPLY>"),
    ("commandlog|len", "type=<SLOW | LARGE-REQUEST | LARGE-REPLY>"),
    ("commandlog|reset", "type=<SLOW | LARGE-REQUEST | LARGE-REPLY>"),
    ("command|docs", "[command-name:string+]"),
    ("command|info", "[command-name:string+]"),
    (
        "command|list",
        "[FILTERBY~filterby=<MODULE~module-name:string | ACLCAT~category:string | \
         PATTERN~pattern:pattern>]",
    ),
    ("config|get", "parameter=(parameter:string)+"),
    ("config|set", "parameter_value=(parameter:string value:string)+"),
    ("copy", "source:key destination:key#1 [DB~destination-db:integer] [REPLACE]"),
    ("decr", "key:key"),
    ("decrby", "key:key decrement:integer"),
    ("del", "key:key+"),
    (
        "delex",
        "key:key [condition=<IFEQ~ifeq-value:string | IFNE~ifne-value:string | \
         IFDEQ~ifdeq-digest:string | IFDNE~ifdne-digest:string>]",
    ),
    ("delifeq", "key:key value:string"),
    ("digest", "key:key"),
    ("dump", "key:key"),
    ("echo", "message:string"),
    ("eval", "script:string numkeys:integer [key:key+] [arg:string+]"),
    ("eval_ro", "script:string numkeys:integer [key:key+] [arg:string+]"),
    ("evalsha", "sha1:string numkeys:integer [key:key+] [arg:string+]"),
    ("evalsha_ro", "sha1:string numkeys:integer [key:key+] [arg:string+]"),
    ("exists", "key:key+"),
    ("expire", "key:key seconds:integer [condition=<NX | XX | GT | LT>]@7.0.0"),
    ("expireat", "key:key unix-time-seconds:unix-time [condition=<NX | XX | GT | LT>]@7.0.0"),
    ("expiretime", "key:key"),
    (
        "failover",
        "[target=(TO~host:string port:integer [FORCE])] [ABORT] [TIMEOUT~milliseconds:integer]",
    ),
    ("fcall", "function:string numkeys:integer [key:key+] [arg:string+]"),
    ("fcall_ro", "function:string numkeys:integer [key:key+] [arg:string+]"),
    ("ferricstore.backup", "path:string"),
    (
        "ferricstore.changes",
        "cursor:string [COUNT~count:integer] [BLOCK~milliseconds:integer] [MATCH~pattern:pattern]",
    ),
    ("ferricstore.consumer|del", "name:string"),
    ("ferricstore.consumer|get", "name:string"),
    ("ferricstore.consumer|replica", "replicationid:string offset:integer"),
    ("ferricstore.consumer|set", "name:string cursor:string"),
    ("ferricstore.damaged", "[COUNT~count:integer]"),
    ("ferricstore.erase|node", "request:string"),
    ("ferricstore.export", "target:string [MODULES] [SKIP] [KEYSONLY] [FILE~path:string]"),
    ("ferricstore.follow|resume", "[RESYNC] [DISCARD] [SKIP~name:string+]"),
    (
        "ferricstore.follow|start",
        "host:string port:integer [USER~username:string] [PASSWORD~password:string] [TLS] \
         [CACERT~authorities:string] [CERT~certificate:string] [KEY~private-key:string] \
         [SNI~server-name:string] [SKIP~name:string+] [REPLACE]",
    ),
    ("ferricstore.follow|stop", "[FORCE]"),
    ("ferricstore.follow|switch", "step:string [argument:string+]"),
    ("ferricstore.group|use", "group:string"),
    ("ferricstore.hotkeys", "[COUNT~count:integer]"),
    ("ferricstore.once|get", "id:string request:string [KEY~key:string]"),
    ("ferricstore.preview", "key:key writes:integer command:string [arg:string+]"),
    ("ferricstore.replay", "enabled=<ON | OFF>"),
    ("ferricstore.token|check", "token:string+"),
    ("ferricstore.token|create", "username:string [EX~seconds:integer]"),
    ("ferricstore.token|list", "[username:string]"),
    ("ferricstore.token|revoke", "token:string"),
    ("ferricstore.watch", "key:key+ milliseconds:integer exclusive:integer"),
    ("flushall", "[async=<ASYNC@4.0.0 | SYNC@6.2.0>]"),
    ("flushdb", "[async=<ASYNC@4.0.0 | SYNC@6.2.0>]"),
    ("ft._aliasaddifnx", "alias:string index:string"),
    ("ft._aliasdelifx", "alias:string"),
    ("ft._alterifnx", "index:string [SKIPINITIALSCAN] SCHEMA ADD~field:string+"),
    ("ft._createifnx", "index:string option:string+"),
    ("ft._dropindexifx", "index:string [option:string]"),
    ("ft.aggregate", "index:string query:string [option:string+]"),
    ("ft.aliasadd", "alias:string index:string"),
    ("ft.aliasdel", "alias:string"),
    ("ft.aliasupdate", "alias:string index:string"),
    ("ft.alter", "index:string [SKIPINITIALSCAN] SCHEMA ADD~field:string+"),
    ("ft.config|get", "parameter:pattern"),
    ("ft.config|set", "parameter:string value:string"),
    (
        "ft.create",
        "index:string [ON~type=<HASH | JSON>] [prefixes=(PREFIX~count:integer prefix:string+)] \
         [FILTER~expression:string] [SKIPINITIALSCAN] [option:string+] SCHEMA~field:string+",
    ),
    ("ft.cursor|del", "index:string cursor:integer"),
    ("ft.cursor|read", "index:string cursor:integer [COUNT~count:integer]"),
    ("ft.del", "index:string key:key [DD]"),
    ("ft.dictadd", "dictionary:string word:string+"),
    ("ft.dictdel", "dictionary:string word:string+"),
    ("ft.dictdump", "dictionary:string"),
    ("ft.dropindex", "index:string [DD]"),
    ("ft.explain", "index:string query:string [option:string+]"),
    ("ft.explaincli", "index:string query:string [option:string+]"),
    ("ft.get", "index:string key:key"),
    ("ft.hybrid", "index:string SEARCH~query:string option:string+"),
    ("ft.info", "index:string"),
    ("ft.mget", "index:string key:key+"),
    (
        "ft.profile",
        "index:string type=<SEARCH | AGGREGATE> [LIMITED] QUERY~query:string [option:string+]",
    ),
    (
        "ft.search",
        "index:string query:string [NOCONTENT] [WITHSCORES] [WITHSORTKEYS] \
         [return=(RETURN~count:integer field:string+)] \
         [sortby=(SORTBY~field:string [order=<ASC | DESC>])] \
         [limit=(LIMIT~offset:integer count:integer)] [SCORER~scorer:string] \
         [params=(PARAMS~count:integer name-or-value:string+)] [TIMEOUT~milliseconds:integer] \
         [DIALECT~dialect:integer]",
    ),
    ("ft.spellcheck", "index:string query:string [option:string+]"),
    ("ft.sugadd", "key:key string:string score:double [INCR] [PAYLOAD~payload:string]"),
    ("ft.sugdel", "key:key string:string"),
    ("ft.sugget", "key:key prefix:string [FUZZY] [WITHSCORES] [WITHPAYLOADS] [MAX~max:integer]"),
    ("ft.suglen", "key:key"),
    ("ft.syndump", "index:string"),
    ("ft.synupdate", "index:string group:string [SKIPINITIALSCAN] word:string+"),
    ("ft.tagvals", "index:string field:string"),
    ("function|delete", "library-name:string"),
    ("function|flush", "[async=<ASYNC | SYNC>]"),
    ("function|list", "[LIBRARYNAME~library-name-pattern:string] [WITHCODE]"),
    ("function|load", "[REPLACE] function-code:string"),
    ("function|restore", "serialized-value:string [policy=<FLUSH | APPEND | REPLACE>]"),
    (
        "geoadd",
        "key:key [condition=<NX | XX>]@6.2.0 [CH]@6.2.0 \
         longitude_latitude_member=(longitude:double latitude:double member:string)+",
    ),
    ("geodist", "key:key member1:string member2:string [unit=<M | KM | FT | MI>]"),
    ("geohash", "key:key member:string+"),
    ("geopos", "key:key member:string+"),
    (
        "georadius",
        "key:key longitude:double latitude:double radius:double unit=<M | KM | FT | MI> \
         [WITHCOORD] [WITHDIST] [WITHHASH] [count=(COUNT~count:integer [ANY]@6.2.0)] [order=<ASC \
         | DESC>] [STORE~key:key#1] [STOREDIST~key:key#2]",
    ),
    (
        "georadius_ro",
        "key:key longitude:double latitude:double radius:double unit=<M | KM | FT | MI> \
         [WITHCOORD] [WITHDIST] [WITHHASH] [count=(COUNT~count:integer [ANY]@6.2.0)] [order=<ASC \
         | DESC>]",
    ),
    (
        "georadiusbymember",
        "key:key member:string radius:double unit=<M | KM | FT | MI> [WITHCOORD] [WITHDIST] \
         [WITHHASH] [count=(COUNT~count:integer [ANY])] [order=<ASC | DESC>] [STORE~key:key#1] \
         [STOREDIST~key:key#2]",
    ),
    (
        "georadiusbymember_ro",
        "key:key member:string radius:double unit=<M | KM | FT | MI> [WITHCOORD] [WITHDIST] \
         [WITHHASH] [count=(COUNT~count:integer [ANY])] [order=<ASC | DESC>]",
    ),
    (
        "geosearch",
        "key:key [from=<FROMMEMBER~member:string | \
         FROMLONLAT~longitude_latitude=(longitude:double latitude:double)>] \
         by=<circle=(BYRADIUS~radius:double unit=<M | KM | FT | MI>) | box=(BYBOX~width:double \
         height:double unit=<M | KM | FT | MI>) | polygon=(BYPOLYGON~num-vertices:integer \
         vertices=(longitude:double latitude:double)+)@9.0.0> [order=<ASC | DESC>] \
         [count=(COUNT~count:integer [ANY])] [WITHCOORD] [WITHDIST] [WITHHASH]",
    ),
    (
        "geosearchstore",
        "destination:key source:key#1 [from=<FROMMEMBER~member:string | \
         FROMLONLAT~longitude_latitude=(longitude:double latitude:double)>] \
         by=<circle=(BYRADIUS~radius:double unit=<M | KM | FT | MI>) | box=(BYBOX~width:double \
         height:double unit=<M | KM | FT | MI>) | polygon=(BYPOLYGON~num-vertices:integer \
         vertices=(longitude:double latitude:double)+)@9.0.0> [order=<ASC | DESC>] \
         [count=(COUNT~count:integer [ANY])] [STOREDIST]",
    ),
    ("get", "key:key"),
    ("getbit", "key:key offset:integer"),
    ("getdel", "key:key"),
    (
        "getex",
        "key:key [expiration=<EX~seconds:integer | PX~milliseconds:integer | \
         EXAT~unix-time-seconds:unix-time | PXAT~unix-time-milliseconds:unix-time | \
         PERSIST>]",
    ),
    ("getrange", "key:key start:integer end:integer"),
    ("getset", "key:key value:string"),
    ("hdel", "key:key field:string+"),
    (
        "hello",
        "[arguments=(protover:integer [AUTH~username_password=(username:string \
         password:string)] [SETNAME~clientname:string])]",
    ),
    ("hexists", "key:key field:string"),
    (
        "hexpire",
        "key:key seconds:integer [condition=<NX | XX | GT | LT>] \
         fields=(FIELDS~numfields:integer field:string+)",
    ),
    (
        "hexpireat",
        "key:key unix-time-seconds:unix-time [condition=<NX | XX | GT | LT>] \
         fields=(FIELDS~numfields:integer field:string+)",
    ),
    ("hexpiretime", "key:key fields=(FIELDS~numfields:integer field:string+)"),
    ("hget", "key:key field:string"),
    ("hgetall", "key:key"),
    ("hgetdel", "key:key fields=(FIELDS~numfields:integer field:string+)"),
    (
        "hgetex",
        "key:key [expiration=<EX~seconds:integer | PX~milliseconds:integer | \
         EXAT~unix-time-seconds:unix-time | \
         PXAT~unix-time-milliseconds:unix-time | PERSIST>] \
         fields=(FIELDS~numfields:integer field:string+)",
    ),
    ("hincrby", "key:key field:string increment:integer"),
    ("hincrbyfloat", "key:key field:string increment:double"),
    ("hkeys", "key:key"),
    ("hlen", "key:key"),
    ("hmget", "key:key field:string+"),
    ("hmset", "key:key field_value=(field:string value:string)+"),
    (
        "hotkeys|start",
        "METRICS~metrics=(count:integer [CPU] [NET]) [COUNT~k:integer] [DURATION~seconds:integer] \
         [SAMPLE~ratio:integer] [SLOTS~slots=(count:integer slot:integer+)]",
    ),
    ("hpersist", "key:key fields=(FIELDS~numfields:integer field:string+)"),
    (
        "hpexpire",
        "key:key milliseconds:integer [condition=<NX | XX | GT | LT>] \
         fields=(FIELDS~numfields:integer field:string+)",
    ),
    (
        "hpexpireat",
        "key:key unix-time-milliseconds:unix-time [condition=<NX | XX | GT | \
         LT>] fields=(FIELDS~numfields:integer field:string+)",
    ),
    ("hpexpiretime", "key:key fields=(FIELDS~numfields:integer field:string+)"),
    ("hpttl", "key:key fields=(FIELDS~numfields:integer field:string+)"),
    ("hrandfield", "key:key [options=(count:integer [WITHVALUES])]"),
    (
        "hscan",
        "key:key cursor:integer [MATCH~pattern:pattern] [COUNT~count:integer] \
         [NOVALUES]@7.4.0",
    ),
    ("hset", "key:key field_value=(field:string value:string)+"),
    (
        "hsetex",
        "key:key [key-condition=<NX | XX>]@9.0.0 [condition=<FNX | FXX>] \
         [expiration=<EX~seconds:integer | PX~milliseconds:integer | \
         EXAT~unix-time-seconds:unix-time | PXAT~unix-time-milliseconds:unix-time | KEEPTTL>] \
         fields=(FIELDS~numfields:integer data=(field:string value:string)+)",
    ),
    ("hsetnx", "key:key field:string value:string"),
    ("hstrlen", "key:key field:string"),
    ("httl", "key:key fields=(FIELDS~numfields:integer field:string+)"),
    ("hvals", "key:key"),
    ("incr", "key:key"),
    ("incrby", "key:key increment:integer"),
    ("incrbyfloat", "key:key increment:double"),
    (
        "increx",
        "key:key [increment=<BYFLOAT~float:double | BYINT~integer:integer>] [SATURATE] \
         [LBOUND~lowerbound:string] [UBOUND~upperbound:string] [expiration=<EX~seconds:integer | \
         PX~milliseconds:integer | EXAT~unix-time-seconds:unix-time | \
         PXAT~unix-time-milliseconds:unix-time | PERSIST>] [ENX]",
    ),
    ("info", "[section:string+]"),
    ("json.arrappend", "key:key path:string value:string+"),
    ("json.arrindex", "key:key path:string value:string [range=(start:integer [stop:integer])]"),
    ("json.arrinsert", "key:key path:string index:integer value:string+"),
    ("json.arrlen", "key:key [path:string]"),
    (
        "json.arrpop",
        "key:key [FORMAT~format=<STRINGS | EXPAND1 | EXPAND>] \
         [target=(path:string [index:integer])]",
    ),
    ("json.arrtrim", "key:key path:string start:integer stop:integer"),
    ("json.clear", "key:key [path:string]"),
    ("json.debug|memory", "key:key [path:string]"),
    ("json.del", "key:key [path:string]"),
    ("json.forget", "key:key [path:string]"),
    (
        "json.get",
        "key:key [INDENT~indent:string] [NEWLINE~newline:string] [SPACE~space:string] \
         [FORMAT~format=<STRING | EXPAND1 | EXPAND>] [path:string+]",
    ),
    ("json.merge", "key:key path:string value:string"),
    ("json.mget", "key:key+ path:string"),
    ("json.mset", "data=(key:key path:string value:string)+"),
    ("json.numincrby", "key:key path:string value:double"),
    ("json.nummultby", "key:key path:string value:double"),
    ("json.numpowby", "key:key path:string value:double"),
    ("json.objkeys", "key:key [path:string]"),
    ("json.objlen", "key:key [path:string]"),
    ("json.resp", "key:key [path:string]"),
    ("json.set", "key:key path:string value:string [condition=<NX | XX>]"),
    ("json.strappend", "key:key [path:string] value:string"),
    ("json.strlen", "key:key [path:string]"),
    ("json.toggle", "key:key path:string"),
    ("json.type", "key:key [path:string]"),
    ("keys", "pattern:pattern"),
    ("latency|graph", "event:string"),
    ("latency|histogram", "[command:string+]"),
    ("latency|history", "event:string"),
    ("latency|reset", "[event:string+]"),
    ("lcs", "key1:key key2:key [LEN] [IDX] [MINMATCHLEN~len:integer] [WITHMATCHLEN]"),
    ("lindex", "key:key index:integer"),
    ("linsert", "key:key where=<BEFORE | AFTER> pivot:string element:string"),
    ("llen", "key:key"),
    ("lmove", "source:key destination:key#1 wherefrom=<LEFT | RIGHT> whereto=<LEFT | RIGHT>"),
    (
        "lmovem",
        "source:key destination:key#1 wherefrom=<LEFT | RIGHT> whereto=<LEFT | RIGHT> \
         [how-many=(selector=<COUNT~count:integer | EXACTLY~exactly:integer> \
         ordering=<OBO | BULK>)]",
    ),
    ("lmpop", "numkeys:integer key:key+ where=<LEFT | RIGHT> [COUNT~count:integer]"),
    ("lolwut", "[VERSION~version:integer]"),
    ("lpop", "key:key [count:integer]@6.2.0"),
    (
        "lpos",
        "key:key element:string [RANK~rank:integer] [COUNT~num-matches:integer] \
         [MAXLEN~len:integer]",
    ),
    ("lpush", "key:key element:string+"),
    ("lpushx", "key:key element:string+"),
    ("lrange", "key:key start:integer stop:integer"),
    ("lrem", "key:key count:integer element:string"),
    ("lset", "key:key index:integer element:string"),
    ("ltrim", "key:key start:integer stop:integer"),
    ("memory|usage", "key:key [SAMPLES~count:integer]"),
    ("mget", "key:key+"),
    (
        "migrate",
        "host:string port:integer key_or_empty_string=<key:key | ''~empty_string:pure-token> destination-db:integer \
         timeout:integer [COPY]@3.0.0 [REPLACE]@3.0.0 [authentication=<[AUTH~password:string]@4.0.7 | \
         [AUTH2~username_password=(username:string password:string)]@6.0.0>] [KEYS~key:key#1+]@3.0.6",
    ),
    ("module|load", "path:string [arg:string+]"),
    (
        "module|loadex",
        "path:string [CONFIG~configs=(name:string value:string)++] [ARGS~args=(arg:string)+]",
    ),
    ("module|unload", "name:string"),
    ("move", "key:key db:integer [REPLACE]@9.2.0"),
    ("mset", "key_value=(key:key value:string)+"),
    (
        "msetex",
        "numkeys:integer data=(key:key value:string)+ [condition=<NX | XX>] \
         [expiration=<EX~seconds:integer | PX~milliseconds:integer | \
         EXAT~unix-time-seconds:unix-time | PXAT~unix-time-milliseconds:unix-time | KEEPTTL>]",
    ),
    ("msetnx", "key_value=(key:key value:string)+"),
    ("object|encoding", "key:key"),
    ("object|freq", "key:key"),
    ("object|idletime", "key:key"),
    ("object|refcount", "key:key"),
    (
        "once",
        "id:string seconds:integer [subject=<call=(command:string [arg:string+]) | \
         named=(FOR~request:string [KEY~key:string])>]",
    ),
    ("persist", "key:key"),
    ("pexpire", "key:key milliseconds:integer [condition=<NX | XX | GT | LT>]@7.0.0"),
    ("pexpireat", "key:key unix-time-milliseconds:unix-time [condition=<NX | XX | GT | LT>]@7.0.0"),
    ("pexpiretime", "key:key"),
    ("pfadd", "key:key [element:string+]"),
    ("pfcount", "key:key+"),
    ("pfdebug", "subcommand:string key:key"),
    ("pfmerge", "destkey:key sourcekey:key#1+"),
    ("ping", "[message:string]"),
    ("psetex", "key:key milliseconds:integer value:string"),
    ("psubscribe", "pattern=(pattern:pattern)+"),
    ("psync", "replicationid:string offset:integer"),
    ("pttl", "key:key"),
    ("publish", "channel:string message:string"),
    ("pubsub|channels", "[pattern:pattern]"),
    ("pubsub|numsub", "[channel:string+]"),
    ("pubsub|shardchannels", "[pattern:pattern]"),
    ("pubsub|shardnumsub", "[shardchannel:string+]"),
    ("punsubscribe", "[pattern:pattern+]"),
    ("rename", "key:key newkey:key#1"),
    ("renamenx", "key:key newkey:key#1"),
    ("replicaof", "args=<host_port=(host:string port:integer) | no_one=(NO ONE)>"),
    ("restore", RESTORE),
    ("restore-asking", RESTORE),
    ("rpop", "key:key [count:integer]@6.2.0"),
    ("rpoplpush", "source:key destination:key#1"),
    ("rpush", "key:key element:string+"),
    ("rpushx", "key:key element:string+"),
    ("sadd", "key:key member:string+"),
    (
        "scan",
        "cursor:integer [MATCH~pattern:pattern] [COUNT~count:integer] \
         [TYPE~type:string]@6.0.0",
    ),
    ("scard", "key:key"),
    ("script|debug", "mode=<YES | SYNC | NO>"),
    ("script|exists", "sha1:string+"),
    ("script|flush", "[async=<ASYNC | SYNC>]@6.2.0"),
    ("script|load", "script:string"),
    ("script|show", "sha1:string"),
    ("sdiff", "key:key+"),
    ("sdiffcard", "numkeys:integer key:key+ [LIMIT~limit:integer]"),
    ("sdiffstore", "destination:key key:key#1+"),
    ("select", "index:integer"),
    (
        "set",
        "key:key value:string [condition=<NX | XX | IFEQ~ifeq-value:string@8.4.0 | \
         IFNE~ifne-value:string@8.4.0 | IFDEQ~ifdeq-digest:string@8.4.0 | \
         IFDNE~ifdne-digest:string@8.4.0>]@2.6.12 [GET]@6.2.0 \
         [expiration=<EX~seconds:integer@2.6.12 | PX~milliseconds:integer@2.6.12 | \
         EXAT~unix-time-seconds:unix-time@6.2.0 | PXAT~unix-time-milliseconds:unix-time@6.2.0 | \
         KEEPTTL@6.0.0>]",
    ),
    ("setbit", "key:key offset:integer value:integer"),
    ("setex", "key:key seconds:integer value:string"),
    ("setnx", "key:key value:string"),
    ("setrange", "key:key offset:integer value:string"),
    ("shutdown", "[nosave_save=<NOSAVE | SAVE>] [NOW]@7.0.0 [FORCE]@7.0.0 [ABORT]@7.0.0"),
    ("sinter", "key:key+"),
    ("sintercard", "numkeys:integer key:key+ [LIMIT~limit:integer]"),
    ("sinterstore", "destination:key key:key#1+"),
    ("sismember", "key:key member:string"),
    ("slaveof", "args=<host_port=(host:string port:integer) | no_one=(NO ONE)>"),
    ("slowlog|get", "[count:integer]"),
    ("smembers", "key:key"),
    ("smismember", "key:key member:string+"),
    ("smove", "source:key destination:key#1 member:string"),
    (
        "sort",
        "key:key [BY~pattern:pattern#1] \
         [LIMIT~offset_count=(offset:integer count:integer)] [GET~pattern:pattern#1++] \
         [order=<ASC | DESC>] [ALPHA~sorting:pure-token] [STORE~destination:key#2]",
    ),
    (
        "sort_ro",
        "key:key [BY~pattern:pattern#1] \
         [LIMIT~offset_count=(offset:integer count:integer)] [GET~pattern:pattern#1++] \
         [order=<ASC | DESC>] [ALPHA~sorting:pure-token]",
    ),
    ("spop", "key:key [count:integer]@3.2.0"),
    ("spublish", "shardchannel:string message:string"),
    ("srandmember", "key:key [count:integer]@2.6.0"),
    ("srem", "key:key member:string+"),
    ("sscan", "key:key cursor:integer [MATCH~pattern:pattern] [COUNT~count:integer]"),
    ("ssubscribe", "shardchannel:string+"),
    ("strlen", "key:key"),
    ("subscribe", "channel:string+"),
    ("substr", "key:key start:integer end:integer"),
    ("sunion", "key:key+"),
    ("sunioncard", "numkeys:integer key:key+ [APPROX] [LIMIT~limit:integer]"),
    ("sunionstore", "destination:key key:key#1+"),
    ("sunsubscribe", "[shardchannel:string+]"),
    ("swapdb", "index1:integer index2:integer"),
    ("tdigest.add", "key:key values=(value:double)+"),
    ("tdigest.byrank", "key:key rank:integer+"),
    ("tdigest.byrevrank", "key:key reverse_rank:integer+"),
    ("tdigest.cdf", "key:key value:double+"),
    ("tdigest.create", "key:key [COMPRESSION~compression:integer]"),
    ("tdigest.info", "key:key"),
    ("tdigest.max", "key:key"),
    (
        "tdigest.merge",
        "destination-key:key numkeys:integer source-key:key#1+ \
         [COMPRESSION~compression:integer] [OVERRIDE]",
    ),
    ("tdigest.min", "key:key"),
    ("tdigest.quantile", "key:key quantile:double+"),
    ("tdigest.rank", "key:key value:double+"),
    ("tdigest.reset", "key:key"),
    ("tdigest.revrank", "key:key value:double+"),
    ("tdigest.trimmed_mean", "key:key low_cut_quantile:double high_cut_quantile:double"),
    ("topk.add", "key:key items:string+"),
    ("topk.count", "key:key item:string+"),
    ("topk.incrby", "key:key items=(item:string increment:integer)+"),
    ("topk.info", "key:key"),
    ("topk.list", "key:key [WITHCOUNT]"),
    ("topk.query", "key:key item:string+"),
    ("topk.reserve", "key:key topk:integer [params=(width:integer depth:integer decay:double)]"),
    ("touch", "key:key+"),
    (
        "ts.add",
        "key:key timestamp:string value:double [RETENTION~retentionPeriod:integer] \
         [ENCODING~enc=<UNCOMPRESSED | COMPRESSED>] [CHUNK_SIZE~size:integer] \
         [DUPLICATE_POLICY~policy=<BLOCK | FIRST | LAST | MIN | MAX | SUM>] \
         [ON_DUPLICATE~override=<BLOCK | FIRST | LAST | MIN | MAX | SUM>] \
         [IGNORE~ignore=(maxTimeDiff:integer maxValDiff:double)] [LABELS~labels=(label:string \
         value:string)+]",
    ),
    (
        "ts.alter",
        "key:key [RETENTION~retentionPeriod:integer] [CHUNK_SIZE~size:integer] \
         [DUPLICATE_POLICY~policy=<BLOCK | FIRST | LAST | MIN | MAX | SUM>] \
         [IGNORE~ignore=(maxTimeDiff:integer maxValDiff:double)] [LABELS~labels=(label:string \
         value:string)+]",
    ),
    (
        "ts.create",
        "key:key [RETENTION~retentionPeriod:integer] [ENCODING~enc=<UNCOMPRESSED | COMPRESSED>] \
         [CHUNK_SIZE~size:integer] [DUPLICATE_POLICY~policy=<BLOCK | FIRST | LAST | MIN | MAX | \
         SUM>] [IGNORE~ignore=(maxTimeDiff:integer maxValDiff:double)] \
         [LABELS~labels=(label:string value:string)+]",
    ),
    (
        "ts.createrule",
        "sourceKey:key destKey:key#1 AGGREGATION~aggregator:string bucketDuration:integer \
         [alignTimestamp:integer]",
    ),
    (
        "ts.decrby",
        "key:key subtrahend:double [TIMESTAMP~timestamp:string] \
         [RETENTION~retentionPeriod:integer] [ENCODING~enc=<UNCOMPRESSED | COMPRESSED>] \
         [CHUNK_SIZE~size:integer] [DUPLICATE_POLICY~policy=<BLOCK | FIRST | LAST | MIN | MAX | \
         SUM>] [IGNORE~ignore=(maxTimeDiff:integer maxValDiff:double)] \
         [LABELS~labels=(label:string value:string)+]",
    ),
    ("ts.del", "key:key fromTimestamp:string toTimestamp:string"),
    ("ts.deleterule", "sourceKey:key destKey:string"),
    ("ts.get", "key:key [LATEST]"),
    (
        "ts.incrby",
        "key:key addend:double [TIMESTAMP~timestamp:string] [RETENTION~retentionPeriod:integer] \
         [ENCODING~enc=<UNCOMPRESSED | COMPRESSED>] [CHUNK_SIZE~size:integer] \
         [DUPLICATE_POLICY~policy=<BLOCK | FIRST | LAST | MIN | MAX | SUM>] \
         [IGNORE~ignore=(maxTimeDiff:integer maxValDiff:double)] [LABELS~labels=(label:string \
         value:string)+]",
    ),
    ("ts.info", "key:key [DEBUG]"),
    ("ts.madd", "sample=(key:key timestamp:string value:double)+"),
    (
        "ts.mget",
        "[LATEST] [labels=<WITHLABELS | SELECTED_LABELS~label:string+>] FILTER~filterExpr:string+",
    ),
    (
        "ts.mrange",
        "fromTimestamp:string toTimestamp:string [LATEST] [FILTER_BY_TS~ts:integer+] \
         [FILTER_BY_VALUE~values=(min:double max:double)] [labels=<WITHLABELS | \
         SELECTED_LABELS~label:string+>] [COUNT~count:integer] [ALIGN~align:string] \
         [aggregation=(AGGREGATION~aggregators:string bucketDuration:integer \
         [BUCKETTIMESTAMP~bt:string] [EMPTY])] [EXCLUDEEMPTY]@8.10.0 FILTER~filterExpr:string+ \
         [groupby=(GROUPBY~label:string REDUCE~reducer:string)]",
    ),
    (
        "ts.mrevrange",
        "fromTimestamp:string toTimestamp:string [LATEST] [FILTER_BY_TS~ts:integer+] \
         [FILTER_BY_VALUE~values=(min:double max:double)] [labels=<WITHLABELS | \
         SELECTED_LABELS~label:string+>] [COUNT~count:integer] [ALIGN~align:string] \
         [aggregation=(AGGREGATION~aggregators:string bucketDuration:integer \
         [BUCKETTIMESTAMP~bt:string] [EMPTY])] [EXCLUDEEMPTY]@8.10.0 FILTER~filterExpr:string+ \
         [groupby=(GROUPBY~label:string REDUCE~reducer:string)]",
    ),
    (
        "ts.nrange",
        "numkeys:integer key:key+ fromTimestamp:string toTimestamp:string [LATEST] \
         [FILTER_BY_TS~ts:integer+] [FILTER_BY_VALUE~values=(min:double max:double)] \
         [COUNT~count:integer] [ALIGN~align:string] [aggregation=(AGGREGATION~aggregators:string+ \
         bucketDuration:integer [BUCKETTIMESTAMP~bt:string] [EMPTY])]",
    ),
    (
        "ts.nrevrange",
        "numkeys:integer key:key+ fromTimestamp:string toTimestamp:string [LATEST] \
         [FILTER_BY_TS~ts:integer+] [FILTER_BY_VALUE~values=(min:double max:double)] \
         [COUNT~count:integer] [ALIGN~align:string] [aggregation=(AGGREGATION~aggregators:string+ \
         bucketDuration:integer [BUCKETTIMESTAMP~bt:string] [EMPTY])]",
    ),
    ("ts.queryindex", "filterExpr:string+"),
    ("ts.querylabels", "subject=<LABELS | VALUES~label:string> [FILTER~filterExpr:string+]"),
    (
        "ts.range",
        "key:key fromTimestamp:string toTimestamp:string [LATEST] [FILTER_BY_TS~ts:integer+] \
         [FILTER_BY_VALUE~values=(min:double max:double)] [COUNT~count:integer] \
         [ALIGN~align:string] [aggregation=(AGGREGATION~aggregators:string bucketDuration:integer \
         [BUCKETTIMESTAMP~bt:string] [EMPTY])]",
    ),
    (
        "ts.read",
        "key:key timestamp:string [BLOCK~block=(milliseconds:integer min_count:integer)] \
         [MAX_COUNT~max_count:integer]",
    ),
    (
        "ts.revrange",
        "key:key fromTimestamp:string toTimestamp:string [LATEST] [FILTER_BY_TS~ts:integer+] \
         [FILTER_BY_VALUE~values=(min:double max:double)] [COUNT~count:integer] \
         [ALIGN~align:string] [aggregation=(AGGREGATION~aggregators:string bucketDuration:integer \
         [BUCKETTIMESTAMP~bt:string] [EMPTY])]",
    ),
    ("ttl", "key:key"),
    ("type", "key:key"),
    ("unlink", "key:key+"),
    ("unsubscribe", "[channel:string+]"),
    (
        "vadd",
        "key:key [REDUCE~dim:integer] format=<FP32 | VALUES> vector:string element:string [CAS] \
         [quant_type=<NOQUANT | BIN | Q8>] [EF~width:integer] [SETATTR~attributes:string] \
         [M~numlinks:integer]",
    ),
    ("vcard", "key:key"),
    ("vdim", "key:key"),
    ("vemb", "key:key element:string [RAW]"),
    ("vgetattr", "key:key element:string"),
    ("vinfo", "key:key"),
    ("vismember", "key:key element:string"),
    ("vlinks", "key:key element:string [WITHSCORES]"),
    ("vrandmember", "key:key [count:integer]"),
    ("vrange", "key:key start:string end:string [count:integer]"),
    ("vrem", "key:key element:string"),
    ("vsetattr", "key:key element:string json:string"),
    (
        "vsim",
        "key:key format=<ELE | FP32 | VALUES> vector_or_element:string [WITHSCORES] \
         [WITHATTRIBS] [COUNT~count:integer] [EPSILON~max_distance:double] [EF~width:integer] \
         [FILTER~expression:string] [FILTER-EF~max_width:integer] [TRUTH] [NOTHREAD]",
    ),
    ("watch", "key:key+"),
    ("xack", "key:key group:string id:string+"),
    (
        "xackdel",
        "key:key group:string [condition=<KEEPREF | DELREF | ACKED>] IDS~ids=(numids:integer \
         id:string+)",
    ),
    (
        "xadd",
        "key:key [NOMKSTREAM]@6.2.0 [condition=<KEEPREF | DELREF | ACKED>]@8.2.0 \
         [idmp=<IDMPAUTO~pid:string | IDMP~idmp=(pid:string iid:string)>]@8.6.0 \
         [trim=(strategy=<MAXLEN | MINID@6.2.0> [operator=<'='~equal:pure-token | \
         '~'~approximately:pure-token>] threshold:string [LIMIT~count:integer]@6.2.0)] \
         id_or_auto=<*~auto_id:pure-token | id:string> field_value=(field:string value:string)+",
    ),
    (
        "xautoclaim",
        "key:key group:string consumer:string min-idle-time:string start:string \
         [COUNT~count:integer] [JUSTID]",
    ),
    (
        "xcfgset",
        "key:key [IDMP-DURATION~idmp-duration:integer] [IDMP-MAXSIZE~idmp-maxsize:integer]",
    ),
    (
        "xclaim",
        "key:key group:string consumer:string min-idle-time:string id:string+ \
         [IDLE~ms:integer] [TIME~unix-time-milliseconds:unix-time] [RETRYCOUNT~count:integer] \
         [FORCE] [JUSTID] [LASTID~id:string]",
    ),
    ("xdel", "key:key id:string+"),
    (
        "xdelex",
        "key:key [condition=<KEEPREF | DELREF | ACKED>] IDS~ids=(numids:integer id:string+)",
    ),
    (
        "xgroup|create",
        "key:key groupname:string id=<id:string | $~new_id:pure-token> [MKSTREAM] \
         [ENTRIESREAD~entries_read:integer]",
    ),
    ("xgroup|createconsumer", "key:key groupname:string consumername:string"),
    ("xgroup|delconsumer", "key:key groupname:string consumername:string"),
    ("xgroup|destroy", "key:key groupname:string"),
    (
        "xgroup|setid",
        "key:key groupname:string id=<id:string | $~new_id:pure-token> \
         [ENTRIESREAD~entries_read:integer]",
    ),
    ("xidmprecord", "key:key pid:string iid:string stream-id:string"),
    ("xinfo|consumers", "key:key groupname:string"),
    ("xinfo|groups", "key:key"),
    ("xinfo|stream", "key:key [FULL~full=([COUNT~count:integer])]"),
    ("xlen", "key:key"),
    (
        "xnack",
        "key:key group:string mode=<SILENT | FAIL | FATAL> IDS~ids=(numids:integer id:string+) \
         [RETRYCOUNT~count:integer] [FORCE]",
    ),
    (
        "xpending",
        "key:key group:string [filters=([IDLE~min-idle-time:integer]@6.2.0 start:string \
         end:string count:integer [consumer:string])]",
    ),
    ("xrange", "key:key start:string end:string [COUNT~count:integer]"),
    (
        "xread",
        "[COUNT~count:integer] [MAXCOUNT~maxcount:integer]@8.10.0 \
         [MAXSIZE~maxsize:integer]@8.10.0 [BLOCK~milliseconds:integer] STREAMS~streams=(key:key+ \
         id:string+)",
    ),
    (
        "xreadgroup",
        "GROUP~group_consumer=(group:string consumer:string) [COUNT~count:integer] \
         [MAXCOUNT~maxcount:integer]@8.10.0 [MAXSIZE~maxsize:integer]@8.10.0 \
         [BLOCK~milliseconds:integer] [CLAIM~min-idle-time:integer]@8.4.0 [NOACK] \
         STREAMS~streams=(key:key+ id:string+)",
    ),
    ("xrevrange", "key:key end:string start:string [COUNT~count:integer]"),
    (
        "xsetid",
        "key:key last-id:string [ENTRIESADDED~entries_added:integer]@7.0.0 \
         [MAXDELETEDID~max_deleted_entry_id:string]@7.0.0",
    ),
    (
        "xtrim",
        "key:key trim=(strategy=<MAXLEN | MINID@6.2.0> [operator=<'='~equal:pure-token | \
         '~'~approximately:pure-token>] threshold:string [LIMIT~count:integer]@6.2.0 \
         [condition=<KEEPREF | DELREF | ACKED>]@8.2.0)",
    ),
    (
        "zadd",
        "key:key [condition=<NX | XX>]@3.0.2 [comparison=<GT | LT>]@6.2.0 [CH]@3.0.2 [INCR]@3.0.2 \
         score_member=(score:double member:string)+",
    ),
    ("zcard", "key:key"),
    ("zcount", "key:key min:double max:double"),
    ("zdiff", "numkeys:integer key:key+ [WITHSCORES]"),
    ("zdiffstore", "destination:key numkeys:integer key:key#1+"),
    ("zincrby", "key:key increment:integer member:string"),
    (
        "zinter",
        "numkeys:integer key:key+ [WEIGHTS~weight:integer+] [AGGREGATE~aggregate=<SUM | MIN | MAX \
         | COUNT@8.8.0>] [WITHSCORES]",
    ),
    ("zintercard", "numkeys:integer key:key+ [LIMIT~limit:integer]"),
    (
        "zinterstore",
        "destination:key numkeys:integer key:key#1+ [WEIGHTS~weight:integer+] \
         [AGGREGATE~aggregate=<SUM | MIN | MAX | COUNT@8.8.0>]",
    ),
    ("zlexcount", "key:key min:string max:string"),
    ("zmpop", "numkeys:integer key:key+ where=<MIN | MAX> [COUNT~count:integer]"),
    ("zmscore", "key:key member:string+"),
    ("zpopmax", "key:key [count:integer]"),
    ("zpopmin", "key:key [count:integer]"),
    ("zrandmember", "key:key [options=(count:integer [WITHSCORES])]"),
    (
        "zrange",
        "key:key start:string stop:string [sortby=<BYSCORE | BYLEX>]@6.2.0 [REV]@6.2.0 \
         [LIMIT~offset_count=(offset:integer count:integer)]@6.2.0 [WITHSCORES]",
    ),
    (
        "zrangebylex",
        "key:key min:string max:string [LIMIT~offset_count=(offset:integer count:integer)]",
    ),
    (
        "zrangebyscore",
        "key:key min:double max:double [WITHSCORES]@2.0.0 [LIMIT~offset_count=(offset:integer \
         count:integer)]",
    ),
    (
        "zrangestore",
        "dst:key src:key#1 min:string max:string [sortby=<BYSCORE | BYLEX>] [REV] \
         [LIMIT~offset_count=(offset:integer count:integer)]",
    ),
    ("zrank", "key:key member:string [WITHSCORE]@7.2.0"),
    ("zrem", "key:key member:string+"),
    ("zremrangebylex", "key:key min:string max:string"),
    ("zremrangebyrank", "key:key start:integer stop:integer"),
    ("zremrangebyscore", "key:key min:double max:double"),
    ("zrevrange", "key:key start:integer stop:integer [WITHSCORES]"),
    (
        "zrevrangebylex",
        "key:key max:string min:string [LIMIT~offset_count=(offset:integer count:integer)]",
    ),
    (
        "zrevrangebyscore",
        "key:key max:double min:double [WITHSCORES] [LIMIT~offset_count=(offset:integer \
         count:integer)]",
    ),
    ("zrevrank", "key:key member:string [WITHSCORE]@7.2.0"),
    (
        "zscan",
        "key:key cursor:integer [MATCH~pattern:pattern] [COUNT~count:integer] [NOSCORES]@8.0.0",
    ),
    ("zscore", "key:key member:string"),
    (
        "zunion",
        "numkeys:integer key:key+ [WEIGHTS~weight:integer+] [AGGREGATE~aggregate=<SUM | MIN | MAX \
         | COUNT@8.8.0>] [WITHSCORES]",
    ),
    (
        "zunionstore",
        "destination:key numkeys:integer key:key#1+ [WEIGHTS~weight:integer+] \
         [AGGREGATE~aggregate=<SUM | MIN | MAX | COUNT@8.8.0>]",
    ),
];

#[cfg(test)]
mod tests {
    use super::super::{entries, lookup_full, synopsis};
    use super::*;

    #[test]
    fn synopses_are_sorted_well_formed_and_of_commands() {
        assert!(SYNOPSES.windows(2).all(|pair| pair[0].0 < pair[1].0));
        for (name, text) in SYNOPSES {
            assert!(lookup_full(name.as_bytes()).is_some(), "{name}");
            assert!(synopsis::parse(text).is_some_and(|items| !items.is_empty()), "{name}");
        }
    }

    #[test]
    fn commands_with_keys_have_a_synopsis() {
        for entry in entries().iter().filter(|e| !e.command.keys.is_empty()) {
            assert!(!synopsis(&entry.full_name).is_empty(), "{}", entry.full_name);
        }
    }
}
