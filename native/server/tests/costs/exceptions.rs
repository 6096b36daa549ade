//! The costs that grow more than they should, and the commands that are not measured.

use crate::comparison::Finding;
use crate::world::Count;

/// Findings that are accepted. Each example must have one in each scenario.
pub struct Exception {
    pub scenarios: &'static [&'static str],
    pub examples: &'static [&'static str],
    /// By how much each count may grow, so that the exception does not hide a worse fault.
    pub max_growth: &'static [(Count, u64)],
    pub reason: &'static str,
}

impl Exception {
    pub fn covers(&self, finding: &Finding) -> bool {
        let growth = finding.large - finding.small;
        self.examples.contains(&finding.case.example.name.as_str())
            && self.scenarios.contains(&finding.case.scenario.name().as_str())
            && self.max_growth.iter().any(|&(count, max)| count == finding.count && growth <= max)
    }
}

pub const EXCEPTIONS: &[Exception] = &[
    Exception {
        scenarios: &["short string"],
        examples: &[
            "SETRANGE k 10 {i}",
            "APPEND k x",
            "SETBIT k 100 1",
            "BITFIELD k INCRBY u8 100 1",
            "EXPIRE k {i}",
            "PEXPIRE k {i}",
            "EXPIREAT k 40{i}",
            "PEXPIREAT k 40{i}000",
            "PERSIST k",
        ],
        max_growth: &[(Count::BytesLogged, 1000)],
        reason: "A short string stays one record, because the change feed's events have its value \
                 and GET reads it without a lock.",
    },
    Exception {
        scenarios: &["short HyperLogLog"],
        examples: &["PFADD k {i}"],
        max_growth: &[(Count::BytesLogged, 1200)],
        reason: "A sparse HyperLogLog is a short string.",
    },
    Exception {
        scenarios: &["many databases"],
        examples: &["FLUSHDB"],
        max_growth: SPACE_TABLE,
        reason: "Its record lists the generation of every database, which the disk format fixes.",
    },
    Exception {
        scenarios: &["many indexes"],
        examples: &["FLUSHDB"],
        max_growth: DEFINITIONS,
        reason: ONE_RECORD,
    },
    Exception {
        scenarios: &["whole search index", "many of everything"],
        examples: &["FT.GET index doc:1", "FT.MGET index doc:1 doc:2", "FT.DEL index doc:7"],
        max_growth: DEFINITIONS,
        reason: ONE_RECORD,
    },
    Exception {
        scenarios: &["many of everything"],
        examples: &[
            "FT.SPELLCHECK index wx",
            "FT.DICTDUMP words",
            "FT.CREATE new PREFIX 1 new: SCHEMA f TAG",
            "FT._CREATEIFNX own PREFIX 1 own: SCHEMA f TAG",
            "FT.ALTER new SCHEMA ADD g TAG",
            "FT.DROPINDEX new",
            "FT._DROPINDEXIFX missing",
            "FT.ALIASADD alias own",
            "FT._ALIASADDIFNX alias own",
            "FT.ALIASUPDATE alias own",
            "FT.ALIASDEL alias",
            "FT._ALIASDELIFX missing",
            "FT.SYNUPDATE own group a b",
            "FT.SYNDUMP own",
        ],
        max_growth: DEFINITIONS,
        reason: ONE_RECORD,
    },
    Exception {
        scenarios: &["many of everything"],
        examples: &["SWAPDB 0 1"],
        max_growth: &[
            (Count::Instructions, 50_000_000),
            (Count::BytesAllocated, 5_000_000),
            (Count::BytesLogged, 4000),
        ],
        reason: "It logs the same record as FLUSHDB, and goes through the indexes and the keys that \
                 clients watch or wait for.",
    },
    Exception {
        scenarios: &["many of everything"],
        examples: &[
            "FERRICSTORE.CHANGES $",
            "FERRICSTORE.CONSUMER SET own $",
            "FERRICSTORE.CONSUMER LIST",
        ],
        max_growth: SPACE_TABLE,
        reason: "A position in the change feed has the generation of every database.",
    },
    Exception {
        scenarios: &["many of everything"],
        examples: &["FERRICSTORE.TOKEN REVOKE {reply}"],
        max_growth: &[(Count::Instructions, 8_000_000), (Count::BytesAllocated, 100_000)],
        reason: "It searches all connections for those that use the token.",
    },
    Exception {
        scenarios: &["many of everything"],
        examples: &[concat!(
            r##"FUNCTION LOAD REPLACE "#!lua name=own\nredis.register_function{"##,
            r#"function_name='own', callback=function() end, flags={'no-writes'}}""#,
        )],
        max_growth: &[(Count::Instructions, 1_000_000), (Count::BytesAllocated, 16_000)],
        reason: "A transaction changes its own copy of the list of libraries.",
    },
    Exception {
        scenarios: &["whole t-digest"],
        examples: &["TDIGEST.RESET copy"],
        max_growth: &[(Count::BytesAllocated, 8_000)],
        reason: "The digest shares its buffer with its source, and a change copies a part of that.",
    },
    Exception {
        scenarios: &["cold set"],
        examples: &["SINTERCARD 2 k k LIMIT 2"],
        max_growth: &[(Count::BytesRead, 400_000)],
        reason: "It reads a whole batch of members before it checks its limit.",
    },
    Exception {
        scenarios: &["whole set"],
        examples: &["SUNIONSTORE result k few"],
        max_growth: &[(Count::Instructions, 40_000_000)],
        reason: "Only the larger result is over 64 KiB, and therefore made an object at once.",
    },
    Exception {
        scenarios: &["whole Bloom filter"],
        examples: &["BF.RESERVE new 0.01 {n}00", "BF.LOADCHUNK new 1 {reply}"],
        max_growth: EMPTY_CELLS,
        reason: DIRECTORY_OF_CELLS,
    },
    Exception {
        scenarios: &["whole cuckoo filter"],
        examples: &["CF.RESERVE new {n}00", "CF.LOADCHUNK new 1 {reply}"],
        max_growth: EMPTY_CELLS,
        reason: DIRECTORY_OF_CELLS,
    },
    Exception {
        scenarios: &["whole count-min sketch"],
        examples: &["CMS.INITBYDIM new {n}0 3"],
        max_growth: EMPTY_CELLS,
        reason: DIRECTORY_OF_CELLS,
    },
    Exception {
        scenarios: &["whole top-k sketch"],
        examples: &["TOPK.RESERVE new 5 {n}0 3 0.9"],
        max_growth: EMPTY_CELLS,
        reason: DIRECTORY_OF_CELLS,
    },
    Exception {
        scenarios: &[
            "paged list",
            "paged hash",
            "paged hash with expiry",
            "paged set",
            "paged sorted set",
            "paged stream",
            "paged stream's pending entries",
            "paged time series",
        ],
        examples: &["RENAME k copy", "RENAMENX k copy", "MOVE k 1", "COPY k copy"],
        max_growth: SHORT_ROOT,
        reason: "A root of up to 64 KiB is written again, because compaction has to visit every \
                 value that shares its records.",
    },
    Exception {
        scenarios: &["paged hash with expiry"],
        examples: &["DEL copy", "UNLINK copy"],
        max_growth: SHORT_ROOT,
        reason: "They decode the new copy's root to see whether all its fields have expired.",
    },
];

const ONE_RECORD: &str =
    "All indexes and dictionaries are defined in one record, which it decodes.";
const DEFINITIONS: &[(Count, u64)] = &[
    (Count::Instructions, 8_000_000),
    (Count::BytesAllocated, 200_000),
    (Count::BytesLogged, 10_000),
];

const DIRECTORY_OF_CELLS: &str = "A new value gets a pointer for each 4 KiB of its cells.";
const EMPTY_CELLS: &[(Count, u64)] = &[(Count::Instructions, 400_000)];

const SHORT_ROOT: &[(Count, u64)] = &[
    (Count::Instructions, 16_000_000),
    (Count::BytesAllocated, 800_000),
    (Count::BytesLogged, 64 << 10),
];

/// For a record with four bytes for each database.
const SPACE_TABLE: &[(Count, u64)] = &[
    (Count::Instructions, 4_000_000),
    (Count::BytesAllocated, 60_000),
    (Count::BytesLogged, 4000),
];

/// Commands without an example.
pub struct Unmeasured {
    /// Their names as `COMMAND LIST` shows them, with spaces between.
    pub commands: &'static str,
    pub reason: &'static str,
}

pub const UNMEASURED: &[Unmeasured] = &[
    Unmeasured {
        commands: "bgrewriteaof bgsave save ferricstore.backup ferricstore.checkpoint \
                   ferricstore.export ferricstore.merge|now ferricstore.erase|now \
                   ferricstore.erase|start psync sync shutdown",
        reason: "They work on the whole store, on threads of their own.",
    },
    Unmeasured {
        commands: "migrate ferricstore.consumer|replica ferricstore.follow|resume \
                   ferricstore.follow|rollback ferricstore.follow|start ferricstore.follow|stop \
                   ferricstore.follow|switch ferricstore.archive|snapshot \
                   ferricstore.archive|verify ferricstore.takeover",
        reason: "They need another server, or a bucket.",
    },
    Unmeasured {
        commands: "asking readonly readwrite sentinel failover ferricstore.erase|node \
                   ferricstore.group|use cluster|addslots cluster|addslotsrange cluster|bumpepoch \
                   cluster|count-failure-reports cluster|countkeysinslot cluster|delslots \
                   cluster|delslotsrange cluster|failover cluster|flushslots cluster|forget \
                   cluster|getkeysinslot cluster|help cluster|info cluster|keyslot cluster|links \
                   cluster|meet cluster|myid cluster|myshardid cluster|nodes cluster|replicas \
                   cluster|replicate cluster|reset cluster|saveconfig cluster|set-config-epoch \
                   cluster|setslot cluster|shards cluster|slaves cluster|slot-stats cluster|slots",
        reason: "They need a cluster, or one of its discovery ports.",
    },
    Unmeasured {
        commands: "ferricstore.watch ferricstore.preview",
        reason: "Only the embedded API may call them.",
    },
    Unmeasured {
        commands: "acl|load acl|save config|rewrite",
        reason: "They read or write a whole file of users or settings.",
    },
    Unmeasured {
        commands: "module|load module|loadex module|unload",
        reason: "They are always refused.",
    },
    Unmeasured {
        commands: "command pfselftest",
        reason: "They take no arguments and use no data, but run for long.",
    },
];
