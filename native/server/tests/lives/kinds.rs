//! The data types. The model treats each as a sequence of items, which are added and removed.

use std::sync::{Arc, LazyLock};

use fastrand::Rng;

pub const ID_DIGITS: usize = 8;
const MAX_ITEM_BYTES: usize = 1 << 20;

/// An element whose text begins with its ID. IDs increase, so texts sort in the order of creation.
#[derive(Clone, PartialEq, Eq)]
pub struct Item {
    pub text: Arc<str>,
    /// The deadline of a hash field.
    pub expiry_ms: Option<u64>,
}

impl Item {
    pub fn new(rng: &mut Rng, id: u64, len: usize) -> Item {
        static NOISE: LazyLock<String> = LazyLock::new(|| {
            let mut rng = Rng::with_seed(0);
            // The period is longer than the window of LZ4.
            let period: String = (0..70_001).map(|_| rng.alphanumeric()).collect();
            period.repeat(MAX_ITEM_BYTES / period.len() + 1)
        });
        let mut text = format!("{id:0ID_DIGITS$}");
        if rng.bool() {
            text += &NOISE[rng.usize(..NOISE.len() - len)..][..len];
        } else {
            text += &"x".repeat(len);
        }
        Item { text: text.into(), expiry_ms: None }
    }

    pub fn id(&self) -> &str {
        &self.text[..ID_DIGITS]
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    String,
    List,
    Hash,
    /// A hash whose fields can expire.
    Fields,
    Set,
    SortedSet,
    VectorSet,
    Stream,
    TimeSeries,
    Json,
    Bloom,
    Cuckoo,
    CountMin,
    TopK,
    TDigest,
}

pub type Command = Vec<String>;

/// A command whose words are separated by spaces.
pub fn words(line: &str) -> Command {
    line.split(' ').map(str::to_owned).collect()
}

impl Kind {
    pub const ALL: [Kind; 15] = [
        Kind::String,
        Kind::List,
        Kind::Hash,
        Kind::Fields,
        Kind::Set,
        Kind::SortedSet,
        Kind::VectorSet,
        Kind::Stream,
        Kind::TimeSeries,
        Kind::Json,
        Kind::Bloom,
        Kind::Cuckoo,
        Kind::CountMin,
        Kind::TopK,
        Kind::TDigest,
    ];

    /// The command that creates an empty value, if the type needs one.
    pub fn create(self, key: &str) -> Option<Command> {
        Some(words(&match self {
            Kind::Json => format!("JSON.SET {key} $ []"),
            Kind::TimeSeries => format!("TS.CREATE {key}"),
            Kind::Bloom => format!("BF.RESERVE {key} 0.000000001 200"),
            Kind::CountMin => format!("CMS.INITBYDIM {key} 200 4"),
            Kind::TopK => format!("TOPK.RESERVE {key} 3"),
            Kind::TDigest => format!("TDIGEST.CREATE {key}"),
            _ => return None,
        }))
    }

    pub fn adds_several(self) -> bool {
        self.can_remove() && !matches!(self, Kind::VectorSet | Kind::Stream) || self == Kind::Json
    }

    pub fn can_remove(self) -> bool {
        (Kind::List..=Kind::Stream).contains(&self)
    }

    pub fn removes_several(self) -> bool {
        self.can_remove() && self != Kind::VectorSet
    }

    pub fn can_be_empty(self) -> bool {
        self >= Kind::Stream
    }

    pub fn add(self, key: &str, items: &[Item]) -> Command {
        let id = items[0].id();
        let mut command = words(&match self {
            Kind::String => format!("APPEND {key}"),
            Kind::List => format!("RPUSH {key}"),
            Kind::Hash | Kind::Fields => format!("HSET {key}"),
            Kind::Set => format!("SADD {key}"),
            Kind::SortedSet => format!("ZADD {key}"),
            Kind::VectorSet => format!("VADD {key} VALUES 2 1{id} 1000"),
            Kind::Stream => format!("XADD {key} 1{id}-0 field"),
            Kind::TimeSeries => return words(&format!("TS.ADD {key} 1{id} 1{id}")),
            Kind::Json => format!("JSON.ARRAPPEND {key} $"),
            Kind::Bloom => return words(&format!("BF.ADD {key} {id}")),
            Kind::Cuckoo => return words(&format!("CF.ADD {key} item")),
            Kind::CountMin => return words(&format!("CMS.INCRBY {key} item 1")),
            Kind::TopK => return words(&format!("TOPK.ADD {key} item")),
            Kind::TDigest => return words(&format!("TDIGEST.ADD {key} 1{id}")),
        });
        for item in items {
            let text = String::from(&*item.text);
            match self {
                Kind::Hash | Kind::Fields | Kind::SortedSet => {
                    command.extend([item.id().to_owned(), text]);
                }
                Kind::Json => command.push(format!("\"{text}\"")),
                _ => command.push(text),
            }
        }
        command
    }

    /// Removes these items, which in a list must be the first.
    pub fn remove(self, key: &str, items: &[Item]) -> Command {
        let (name, argument): (_, fn(&Item) -> String) = match self {
            Kind::List => return words(&format!("LTRIM {key} {} -1", items.len())),
            Kind::Hash | Kind::Fields => ("HDEL", |item| item.id().to_owned()),
            Kind::Set => ("SREM", |item| String::from(&*item.text)),
            Kind::SortedSet => ("ZREM", |item| String::from(&*item.text)),
            Kind::VectorSet => ("VREM", |item| String::from(&*item.text)),
            Kind::Stream => ("XDEL", |item| format!("1{}-0", item.id())),
            _ => unreachable!("{self:?} cannot remove items"),
        };
        [name.to_owned(), key.to_owned()].into_iter().chain(items.iter().map(argument)).collect()
    }

    pub fn read(self, key: &str) -> String {
        match self {
            Kind::String => format!("GET {key}"),
            Kind::List => format!("LRANGE {key} 0 -1"),
            Kind::Hash | Kind::Fields => format!("HVALS {key}"),
            Kind::Set => format!("SMEMBERS {key}"),
            Kind::SortedSet => format!("ZRANGE {key} 0 -1"),
            Kind::VectorSet => format!("VRANGE {key} - +"),
            Kind::Stream => format!("XRANGE {key} - +"),
            Kind::TimeSeries => format!("TS.RANGE {key} - +"),
            Kind::Json => format!("JSON.GET {key}"),
            Kind::Bloom => format!("BF.CARD {key}"),
            Kind::Cuckoo => format!("CF.COUNT {key} item"),
            Kind::CountMin => format!("CMS.QUERY {key} item"),
            Kind::TopK => format!("TOPK.COUNT {key} item"),
            Kind::TDigest => format!("TDIGEST.RANK {key} 1e12"),
        }
    }

    pub fn is_unordered(self) -> bool {
        matches!(self, Kind::Hash | Kind::Fields | Kind::Set | Kind::VectorSet)
    }

    /// The texts of the reply to [`Kind::read`], joined by spaces, and the fields' deadlines.
    pub fn expected(self, items: &[Item]) -> String {
        let texts: Vec<&str> = items.iter().map(|item| &*item.text).collect();
        match self {
            Kind::String => texts.concat(),
            Kind::List | Kind::Hash | Kind::Set | Kind::SortedSet | Kind::VectorSet => {
                texts.join(" ")
            }
            Kind::Fields => {
                let deadline = |it: &Item| format!(" {}", it.expiry_ms.map_or(-1, |at| at as i64));
                texts.join(" ") + &items.iter().map(deadline).collect::<String>()
            }
            Kind::Stream => {
                let entry = |item: &Item| format!("1{}-0 field {}", item.id(), item.text);
                items.iter().map(entry).collect::<Vec<_>>().join(" ")
            }
            Kind::TimeSeries => {
                items.iter().map(|it| format!("1{0} 1{0}", it.id())).collect::<Vec<_>>().join(" ")
            }
            Kind::Json if items.is_empty() => "[]".into(),
            Kind::Json => format!("[\"{}\"]", texts.join("\",\"")),
            Kind::TDigest if items.is_empty() => "-2".into(),
            _ => items.len().to_string(),
        }
    }
}
