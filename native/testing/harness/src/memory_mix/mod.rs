//! A seeded mix of work that would overrun a small memory budget: every command family, sent in
//! every way, over a few keys or over all of them.
//!
//! Work over many keys may be refused with `OOM`, but only as a whole, and a bounded wait for other
//! clients may time out. Any other error is a failure. The caller watches the memory.

mod families;

use std::time::Duration;

use ferric_resp::Value;

use crate::client::{Client, encode};
use crate::rng::Rng;
use families::{FAMILIES, Family, INDEX};

/// A command with its arguments.
pub type Command = Vec<Vec<u8>>;
/// Why the mix has failed.
pub type Failure = Box<dyn std::error::Error + Send + Sync>;
/// Sends commands over HTTP, as a transaction if the flag is set. Returns the errors among the
/// replies.
pub type Http<'h> = &'h (dyn Fn(&[Command], bool) -> Result<Vec<String>, Failure> + Sync);

const REPLY_TIMEOUT: Duration = Duration::from_secs(300);
/// The keys of a step that must not be refused for its own size.
const FEW_KEYS: usize = 4;
const MAX_HTTP_BODY_BYTES: usize = 8 << 20;
/// Counts as a refusal, so that the mix does not depend on the speed of the machine.
const TIMED_OUT: &str = "ERR Script killed";
/// A query's timeout includes its wait for the transactions of other clients.
const QUERY_TIMED_OUT: &str = "Timeout limit was reached";
/// The bodies of other clients have used the memory for uploads, so no command has run.
const UPLOAD_TIMED_OUT: &str = "ERR too many large requests";
const NOISE_BYTES: usize = 1 << 20;

/// Runs `ARGV` for each key but the first, which counts the runs, and returns all replies.
const SCRIPT: &str = "redis.call('INCR', KEYS[1]) local replies = {} \
    for k = 2, #KEYS do local words = {} \
      for i, word in ipairs(ARGV) do words[i] = word == KEYS[2] and KEYS[k] or word end \
      replies[k - 1] = redis.call(unpack(words)) end \
    return replies";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Way {
    Plain,
    Pipeline,
    Transaction,
    Script,
    HttpPipeline,
    HttpTransaction,
}

const WAYS: [Way; 6] = [
    Way::Plain,
    Way::Pipeline,
    Way::Transaction,
    Way::Script,
    Way::HttpPipeline,
    Way::HttpTransaction,
];

/// One client of the mix.
pub struct Mix<'h> {
    client: Client,
    http: Http<'h>,
    rng: Rng,
    data_bytes: usize,
    /// Letters from which values are cut.
    noise: Vec<u8>,
    /// The key that each transaction increments, and how many have succeeded.
    counter: String,
    committed: i64,
    /// Whether the long steps of other clients may make this one's waits time out.
    pub may_time_out: bool,
    /// The steps that it has run.
    pub steps: u64,
    /// Those of them that were refused.
    pub refused: u64,
}

impl<'h> Mix<'h> {
    /// A client for a store of `data_bytes`. Each needs a seed of its own.
    ///
    /// # Errors
    /// It cannot connect.
    pub fn new(port: u16, http: Http<'h>, data_bytes: usize, seed: u64) -> Result<Self, Failure> {
        let mut rng = Rng::new(seed);
        let noise = rng.bytes(NOISE_BYTES).iter().map(|byte| b'a' + byte % 26).collect();
        let client = Client::connect(port)?;
        let counter = format!("counter:{seed}");
        Ok(Mix {
            client,
            http,
            rng,
            data_bytes,
            noise,
            counter,
            committed: 0,
            may_time_out: false,
            steps: 0,
            refused: 0,
        })
    }

    /// Writes the data.
    ///
    /// # Errors
    /// A command has failed.
    pub fn load(&mut self) -> Result<(), Failure> {
        let mut batch = vec![words(INDEX), words("CONFIG SET busy-reply-threshold 600000")];
        for family in FAMILIES {
            let (keys, elements) = family.shape(self.data_bytes);
            for at in 0..keys * elements {
                let key = [format!("{}:{}", family.name, at / elements)];
                if at % elements == 0 && !family.create.is_empty() {
                    batch.push(self.command(family, family.create, &key, 0));
                }
                batch.push(self.command(family, family.add, &key, at % elements));
                if (batch.len() >= 200 || at + 1 == keys * elements)
                    && let Some(error) = self.pipeline(&std::mem::take(&mut batch))?.pop()
                {
                    return Err(format!("loading {}: {error}", family.name).into());
                }
            }
        }
        Ok(())
    }

    /// Runs steps that each need several budgets unless they are refused or made cheap.
    ///
    /// # Errors
    /// A step has failed.
    pub fn run_largest(&mut self) -> Result<(), Failure> {
        let strings = &FAMILIES[0];
        let (keys, _) = strings.shape(self.data_bytes);
        [
            ("MGET KEYS", Way::Plain),
            ("GET K", Way::Script),
            ("GET K", Way::HttpTransaction),
            ("SET K V", Way::Script),
            ("SET K V", Way::Transaction),
            ("SETRANGE K 5 abc", Way::Transaction),
            ("EXPIRE K 9000", Way::Transaction),
        ]
        .into_iter()
        .try_for_each(|(template, way)| self.step(strings, template, way, keys))
    }

    /// Runs each family in each way, in random order, while `goes_on`. `wide_percent` of the steps
    /// use up to all keys of their family.
    ///
    /// # Errors
    /// A step has failed.
    pub fn round(&mut self, wide_percent: u64, goes_on: impl Fn() -> bool) -> Result<(), Failure> {
        let mut steps: Vec<_> = FAMILIES.iter().flat_map(|it| WAYS.map(|way| (it, way))).collect();
        steps.sort_by_cached_key(|_| self.rng.bits());
        for (family, way) in steps.into_iter().take_while(|_| goes_on()) {
            let (keys, _) = family.shape(self.data_bytes);
            let is_nested = matches!(way, Way::Transaction | Way::Script | Way::HttpTransaction);
            let is_allowed = |it: &&&str| !(is_nested && it.contains("WITHCURSOR"));
            let templates: Vec<_> = family.commands.iter().filter(is_allowed).collect();
            let template = **self.rng.pick(&templates);
            let width = match self.rng.chance(wide_percent) {
                _ if !template.contains(" K") => 1,
                true => self.rng.between(1, keys as u64) as usize,
                false => FEW_KEYS.min(keys),
            };
            self.step(family, template, way, width)?;
        }
        Ok(())
    }

    fn step(
        &mut self,
        family: &Family,
        template: &str,
        way: Way,
        width: usize,
    ) -> Result<(), Failure> {
        let failure = |why: &dyn std::fmt::Display| {
            format!("{template} on {width} of {} ({way:?}): {why}", family.name)
        };
        let errors = self.send(family, template, way, width).map_err(|why| failure(&why))?;
        let is_small = width <= FEW_KEYS && family.elements > 0 && !template.starts_with("FT.");
        let has_waited =
            |error: &str| error.contains(QUERY_TIMED_OUT) || error.starts_with(UPLOAD_TIMED_OUT);
        let is_refusal = |error: &str| {
            error.starts_with("OOM other requests")
                || error.starts_with(TIMED_OUT)
                || self.may_time_out && has_waited(error)
                || !is_small && error.contains("memory")
        };
        let follows_refusal = |error: &str| error.starts_with("EXECABORT") && errors.len() > 1;
        if let Some(error) = errors.iter().find(|it| !is_refusal(it) && !follows_refusal(it)) {
            return Err(failure(error).into());
        }
        self.steps += 1;
        self.refused += u64::from(!errors.is_empty());
        if matches!(way, Way::Transaction | Way::Script | Way::HttpTransaction) {
            let is_abort = |it: &String| {
                it.contains("had no effect")
                    || it.starts_with(TIMED_OUT)
                    || it.starts_with(UPLOAD_TIMED_OUT)
            };
            self.committed += i64::from(!errors.iter().any(is_abort));
            self.client.send(format!("INCRBY {} 0\r\n", self.counter).as_bytes())?;
            let counted = self.client.reply_within(REPLY_TIMEOUT)?.value;
            if counted != Value::Integer(self.committed) {
                let why = format!("{} have succeeded, but {counted:?} took effect", self.committed);
                return Err(failure(&why).into());
            }
        }
        Ok(())
    }

    /// Returns the errors among the replies.
    fn send(
        &mut self,
        family: &Family,
        template: &str,
        way: Way,
        width: usize,
    ) -> Result<Vec<String>, Failure> {
        let (count, elements) = family.shape(self.data_bytes);
        let first = self.rng.below(count as u64) as usize;
        let element = self.rng.below(elements as u64) as usize;
        let is_upload =
            matches!(way, Way::HttpPipeline | Way::HttpTransaction) && template.contains(" V");
        let width =
            if is_upload { width.min(MAX_HTTP_BODY_BYTES / family.value_bytes) } else { width };
        let name = |at| format!("{}:{}", family.name, (first + at) % count);
        let keys: Vec<String> = (0..width).map(name).collect();
        if way == Way::Script {
            let mut command = vec![b"EVAL".to_vec(), SCRIPT.into()];
            command.extend(words(&format!("{} {} {}", width + 1, self.counter, keys.join(" "))));
            command.extend(self.command(family, template, &keys[..1], element));
            return self.pipeline(&[command]);
        }
        let groups = keys.chunks(if template.contains("KEYS") { width } else { 1 });
        let mut commands: Vec<_> =
            groups.map(|keys| self.command(family, template, keys, element)).collect();
        if matches!(way, Way::Transaction | Way::HttpTransaction) {
            commands.insert(0, words(&format!("INCR {}", self.counter)));
        }
        match way {
            Way::Plain => commands
                .chunks(1)
                .try_fold(Vec::new(), |errors, one| Ok([errors, self.pipeline(one)?].concat())),
            Way::Transaction => {
                commands.insert(0, words("MULTI"));
                commands.push(words("EXEC"));
                self.pipeline(&commands)
            }
            Way::Pipeline | Way::Script => self.pipeline(&commands),
            Way::HttpPipeline | Way::HttpTransaction => {
                (self.http)(&commands, way == Way::HttpTransaction)
            }
        }
    }

    fn command(
        &mut self,
        family: &Family,
        template: &str,
        keys: &[String],
        element: usize,
    ) -> Command {
        let start = self.rng.below((NOISE_BYTES - family.value_bytes) as u64) as usize;
        let value = &self.noise[start..start + family.value_bytes];
        let expand = |word: &str| match word {
            "K" | "KEYS" => keys.iter().map(|key| key.as_bytes().to_vec()).collect(),
            "V" => vec![value.to_vec()],
            "\"V\"" => vec![[b"\"", value, b"\""].concat()],
            _ => vec![word.replace('#', &element.to_string()).into_bytes()],
        };
        template.split(' ').flat_map(expand).collect()
    }

    /// Sends all commands before it reads, as redis-py does. Returns the errors among the replies.
    fn pipeline(&mut self, commands: &[Command]) -> Result<Vec<String>, Failure> {
        let mut request = Vec::new();
        commands.iter().for_each(|command| encode(&mut request, command));
        self.client.send(&request)?;
        let mut errors = Vec::new();
        for _ in commands {
            errors.extend(errors_in(&self.client.reply_within(REPLY_TIMEOUT)?.value));
        }
        Ok(errors)
    }
}

/// The errors in a reply, and among its elements.
pub fn errors_in(reply: &Value) -> Vec<String> {
    match reply {
        Value::Error(text) => vec![String::from_utf8_lossy(text).into_owned()],
        Value::Array(items) => items.iter().flat_map(errors_in).collect(),
        _ => Vec::new(),
    }
}

fn words(line: &str) -> Command {
    line.split(' ').map(|word| word.as_bytes().to_vec()).collect()
}
