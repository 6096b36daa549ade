//! No command that a standby's clients may run on its data writes to its log.

use ferric_commands::table::{Flag, entries, named_by};

use super::*;
use crate::features::replication::Replication;

const DATA: &str = "SET text abc EX 9999; RPUSH list 1 2; SADD set 1 2; HSET hash a 1 b 2 tag x; \
    ZADD sorted 1 a; GEOADD places 1 1 a; PFADD visitors a; XADD stream 1 a b; \
    XGROUP CREATE stream g 0; XREADGROUP GROUP g c STREAMS stream >; BF.ADD bloom a; \
    CF.ADD cuckoo a; CMS.INITBYDIM counts 9 2; TOPK.RESERVE top 1; TOPK.ADD top a; \
    TDIGEST.CREATE digest; TDIGEST.ADD digest 3 1 2; JSON.SET json $ {\"a\":[1]}; \
    FT.SUGADD words help 1; FT.DICTADD terms a; ONCE id 3600 INCR n; HSET one v AAAA tag y; \
    TS.ADD raw 1 1 LABELS k v; TS.CREATE sum; TS.CREATERULE raw sum AGGREGATION sum 9; DEL sum; \
    VADD vectors VALUES 2 1 2 a; \
    FT.CREATE index SCHEMA a TEXT tag TAG v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2";

/// Commands, separated by commas, and the arguments for each of them.
const READS: &[(&str, &str)] = &[
    ("DBSIZE,RANDOMKEY,LOLWUT,FT._LIST,KEYS *,SCAN 0,DEBUG DIGEST", ""),
    ("GET,MGET,STRLEN,BITCOUNT,BITFIELD_RO,DIGEST,LCS text", "text"),
    ("GETBIT,BITPOS", "text 1"),
    ("GETRANGE,SUBSTR", "text 0 1"),
    ("GET,EXISTS,TOUCH,TYPE,TTL,PTTL,EXPIRETIME,PEXPIRETIME", "expired"),
    ("DUMP,MEMORY USAGE,OBJECT ENCODING,OBJECT IDLETIME,OBJECT REFCOUNT,DEBUG OBJECT", "digest"),
    ("OBJECT FREQ", "expired"),
    ("LLEN,SORT_RO", "list"),
    ("LINDEX list,LPOS list,LRANGE list 0", "1"),
    ("SCARD,SMEMBERS,SRANDMEMBER,SDIFF,SINTER,SUNION,SINTERCARD 1", "set"),
    ("SUNIONCARD 1,SDIFFCARD 1", "set"),
    ("SISMEMBER,SMISMEMBER,SSCAN", "set 0"),
    ("HGETALL,HKEYS,HVALS,HLEN,HRANDFIELD,DUMP,FT.GET index,FT.MGET index", "hash"),
    ("HGET,HMGET,HEXISTS,HSTRLEN", "hash b"),
    ("HTTL,HPTTL,HEXPIRETIME,HPEXPIRETIME", "hash FIELDS 1 b"),
    ("HSCAN hash,ZSCAN sorted,BF.SCANDUMP bloom,CF.SCANDUMP cuckoo,XREAD STREAMS stream", "0"),
    ("ZCARD,ZRANDMEMBER,ZDIFF 1,ZINTER 1,ZUNION 1,ZINTERCARD 1", "sorted"),
    ("ZSCORE,ZMSCORE,ZRANK,ZREVRANK", "sorted a"),
    ("ZCOUNT,ZRANGE,ZREVRANGE,ZRANGEBYSCORE,ZREVRANGEBYSCORE", "sorted 1 1"),
    ("ZLEXCOUNT,ZRANGEBYLEX,ZREVRANGEBYLEX", "sorted [a [a"),
    ("GEODIST,GEOHASH,GEOPOS", "places a a"),
    ("GEORADIUS_RO places 1 1,GEORADIUSBYMEMBER_RO places a", "9 km"),
    ("GEOSEARCH", "places FROMMEMBER a BYRADIUS 9 km"),
    ("PFCOUNT,PFCOUNT visitors", "visitors"),
    ("XLEN,XINFO STREAM,XINFO GROUPS", "stream"),
    ("XPENDING,XINFO CONSUMERS", "stream g"),
    ("XRANGE,XREVRANGE", "stream 1 1"),
    ("BF.CARD,BF.DEBUG,BF.INFO", "bloom"),
    ("BF.EXISTS bloom,BF.MEXISTS bloom,CMS.QUERY counts,TOPK.COUNT top,TOPK.QUERY top", "a"),
    ("CF.DEBUG cuckoo,CF.INFO cuckoo,CMS.INFO counts,TOPK.INFO top,TOPK.LIST top", ""),
    ("CF.COUNT,CF.EXISTS,CF.MEXISTS", "cuckoo a"),
    ("TDIGEST.INFO,TDIGEST.MIN,TDIGEST.MAX", "digest"),
    ("TDIGEST.BYRANK,TDIGEST.BYREVRANK,TDIGEST.RANK,TDIGEST.REVRANK", "digest 1"),
    ("TDIGEST.CDF,TDIGEST.QUANTILE,TDIGEST.TRIMMED_MEAN", "digest 0 1"),
    ("JSON.GET,JSON.MGET,JSON.RESP,JSON.TYPE,JSON.DEBUG MEMORY", "json $"),
    ("JSON.ARRLEN,JSON.OBJKEYS,JSON.OBJLEN,JSON.STRLEN", "json $.a"),
    ("JSON.ARRINDEX", "json $.a 1"),
    ("TS.GET raw,TS.INFO raw,TS.READ raw -,TS.QUERYINDEX k=v,TS.QUERYLABELS LABELS", ""),
    ("VCARD,VDIM,VINFO,VRANDMEMBER", "vectors"),
    ("VEMB,VGETATTR,VISMEMBER,VLINKS", "vectors a"),
    ("VRANGE vectors - +,VSIM vectors ELE a", ""),
    ("TS.RANGE,TS.REVRANGE,TS.NRANGE 1,TS.NREVRANGE 1", "raw - + LATEST"),
    ("TS.MGET,TS.MRANGE - +,TS.MREVRANGE - +", "FILTER k=v"),
    ("FT.SEARCH,FT.AGGREGATE,FT.EXPLAIN,FT.EXPLAINCLI,FT.SPELLCHECK,FT.TAGVALS", "index tag"),
    ("FT.INFO index,FT.PROFILE index SEARCH QUERY *,FT.DICTDUMP terms,FT.SYNDUMP index", ""),
    ("FT.SUGLEN words,FT.SUGGET words h", ""),
    ("FT.HYBRID", "index SEARCH 1 VSIM @v $v PARAMS 2 v AAAA"),
    ("FT.CURSOR READ,FT.CURSOR DEL", "index {cursor}"),
    ("EVAL,EVAL_RO", "{script} 0"),
    ("EVALSHA,EVALSHA_RO", "{sha} 0"),
    ("FCALL,FCALL_RO", "read 0"),
    ("FERRICSTORE.CHANGES $,FERRICSTORE.CONSUMER GET c,FERRICSTORE.CONSUMER LIST", ""),
    ("FERRICSTORE.ONCE GET", "other request"),
];

const SCRIPT: &str = "return(redis.call('GET','expired'))";
const LIBRARY: &str = "#!lua name=l\nredis.register_function{function_name='read', \
    flags={'no-writes'}, callback=function() return redis.call('GET', 'expired') end}";

#[test]
fn no_read_only_command_moves_the_log_of_a_standby() {
    let (source, standby, address) = pair(DATA, "PING");
    let mut session = source.server.connect(local_peer(7)).expect("accepted");
    let load = ["FUNCTION", "LOAD", LIBRARY].map(str::as_bytes);
    wait_until!(source.server.call(&mut session, &load, &mut Vec::new(), true).next == Next::Read);
    // The standby gets an expired key and field, which a read on the source would delete.
    let _hold = source.server.engine().hold_expiry();
    succeed(&source, "DEBUG SET-ACTIVE-EXPIRE 0; SET expired 1 PX 1; HPEXPIRE hash 1 FIELDS 1 b");
    pass(&source, &standby, "PING");
    crate::testing::outlive_ttl(1);
    // A stopped standby stores no marks.
    let other = Rig::new();
    address.lead_to(&other);
    standby.until_stopped();
    wait_until!(Replication::of(&standby.server).source.view.lock().connection.is_none());

    let written = standby.server.engine().written();
    let last_line = |command: &str| -> String {
        standby.run(command).lines().last().expect("a reply").trim_start_matches(':').into()
    };
    let sha = last_line(&format!("SCRIPT LOAD {SCRIPT}"));
    let cursor = || last_line("FT.AGGREGATE index * LOAD 1 tag WITHCURSOR COUNT 1");
    let mut untested = Vec::from_iter(entries().iter().filter(|it| it.has(Flag::Readonly)));
    let mut failures = Vec::new();
    for (commands, args) in READS {
        for command in commands.split(',') {
            let mut line = format!("{command} {args}").replace("{script}", SCRIPT);
            line = line.replace("{sha}", &sha);
            if line.contains("{cursor}") {
                line = line.replace("{cursor}", &cursor());
            }
            let reply = standby.run(&line);
            failures.extend(reply.starts_with('-').then(|| format!("{line}: {reply}")));
            assert_eq!(standby.server.engine().written(), written, "{line}");
            let words = Vec::from_iter(line.split_whitespace().map(str::as_bytes));
            untested.retain(|it| it.index != named_by(&words).expect("a command").index);
        }
    }
    failures.extend(untested.iter().map(|it| format!("{} has no example", it.full_name)));
    assert_eq!(failures, [""; 0]);
}

#[test]
fn a_command_without_the_write_flag_cannot_write_to_a_standby() {
    let (source, standby, _) = pair("BF.RESERVE filter 0.01 100000", "PING");
    pass(&source, &standby, "BF.ADD filter a; BF.ADD filter b");
    for command in ["DEBUG POPULATE 1", "DEBUG POPULATE 100", "DEBUG RELOAD"] {
        assert_eq!(standby.run(command), READ_ONLY, "{command}");
    }
    assert!(standby.run("MULTI, DEBUG POPULATE 1, EXEC").contains("READONLY"));
    assert_eq!(standby.run("DBSIZE"), ":1\r\n");
    assert_eq!(standby.run(&format!("{PROMOTE}, DEBUG POPULATE 1")), OK);
}
