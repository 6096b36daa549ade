//! A bucket in memory that fails as networks do, for seeded tests.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};

use crate::{
    Bucket, Counters, Error, ObjectInfo, Payload, Request, Result, Stats, check_folder, check_name,
};

/// How likely each fault is, from 0 to 1.
#[derive(Clone, Copy, Debug, Default)]
pub struct Faults {
    /// A request fails without an effect.
    pub lost_request: f64,
    /// A write takes effect and fails. A create may then report that its own object exists.
    pub lost_reply: f64,
    /// A write fails, and takes effect at [`SimulatedBucket::deliver_late_writes`].
    pub late_write: f64,
}

/// One client of a simulated object store. Clients share the objects, and fail separately.
pub struct SimulatedBucket {
    service: Arc<Mutex<Service>>,
    client: Mutex<Client>,
    counters: Counters,
}

#[derive(Default)]
struct Client {
    faults: Faults,
    is_forbidden_to_delete: bool,
    /// Requests until the outage begins.
    requests_left: Option<u64>,
    /// Requests until a function is called, and that function.
    interruption: Option<(u64, Box<dyn FnOnce() + Send>)>,
}

#[derive(Clone)]
struct Service {
    /// Contents and time of creation, by name.
    objects: BTreeMap<String, (Arc<Vec<u8>>, u64)>,
    late_writes: Vec<Write>,
    random: fastrand::Rng,
    now_ms: u64,
    ignores_conditions: bool,
}

#[derive(Clone)]
enum Write {
    Create(String, Vec<u8>),
    Copy(String, String),
    Delete(String),
}

impl Service {
    fn object(&self, name: &str) -> Result<&(Arc<Vec<u8>>, u64)> {
        check_name(name)?;
        self.objects.get(name).ok_or_else(|| Error::NotFound(name.into()))
    }

    fn apply(&mut self, write: Write) -> Result<()> {
        let (name, bytes) = match write {
            Write::Create(name, _)
                if self.objects.contains_key(&name) && !self.ignores_conditions =>
            {
                return Err(Error::AlreadyExists(name));
            }
            Write::Create(name, bytes) => (name, Arc::new(bytes)),
            Write::Copy(from, to) => (to, self.object(&from)?.0.clone()),
            Write::Delete(name) => {
                self.objects.remove(&name);
                return Ok(());
            }
        };
        self.objects.insert(name, (bytes, self.now_ms));
        Ok(())
    }

    /// The objects under a folder, each with the rest of its name.
    fn under(&self, folder: &str) -> Result<Vec<(&str, ObjectInfo)>> {
        let folder = check_folder(folder)?;
        let prefix = if folder.is_empty() { String::new() } else { format!("{folder}/") };
        let objects = self.objects.range(prefix.clone()..);
        Ok(objects
            .map_while(|(name, object)| Some((name.strip_prefix(&prefix)?, info(name, object))))
            .collect())
    }
}

fn info(name: &str, (bytes, modified_ms): &(Arc<Vec<u8>>, u64)) -> ObjectInfo {
    ObjectInfo { name: name.into(), size: bytes.len() as u64, modified_ms: *modified_ms }
}

fn unavailable(cause: &str) -> Error {
    Error::Unavailable(format!("simulated {cause}"))
}

impl SimulatedBucket {
    /// An empty bucket without faults, whose clock stands at zero.
    pub fn new(seed: u64) -> SimulatedBucket {
        SimulatedBucket::of(Arc::new(Mutex::new(Service {
            objects: BTreeMap::new(),
            late_writes: Vec::new(),
            random: fastrand::Rng::with_seed(seed),
            now_ms: 0,
            ignores_conditions: false,
        })))
    }

    fn of(service: Arc<Mutex<Service>>) -> SimulatedBucket {
        SimulatedBucket { service, client: Mutex::default(), counters: Counters::default() }
    }

    /// Another client of the same objects, without faults.
    pub fn new_client(&self) -> SimulatedBucket {
        SimulatedBucket::of(Arc::clone(&self.service))
    }

    /// An independent bucket with the same objects, without faults.
    pub fn fork(&self) -> SimulatedBucket {
        SimulatedBucket::of(Arc::new(Mutex::new(self.service.lock().clone())))
    }

    /// Sets this client's random faults.
    pub fn set_faults(&self, faults: Faults) {
        self.client.lock().faults = faults;
    }

    /// Refuses this client's deletions from now on.
    pub fn forbid_deleting(&self) {
        self.client.lock().is_forbidden_to_delete = true;
    }

    /// Begins or ends an outage for this client.
    pub fn set_outage(&self, is_down: bool) {
        self.client.lock().requests_left = is_down.then_some(0);
    }

    /// Begins an outage after this many further requests, as a crash at that step would.
    pub fn fail_after(&self, requests: u64) {
        self.client.lock().requests_left = Some(requests);
    }

    /// Calls a function after this many further requests, before the next one is served. It
    /// replaces any pending interruption.
    pub fn interrupt_after(&self, requests: u64, call: impl FnOnce() + Send + 'static) {
        self.client.lock().interruption = Some((requests, Box::new(call)));
    }

    /// Sets the time that new objects get.
    pub fn set_time(&self, now_ms: u64) {
        self.service.lock().now_ms = now_ms;
    }

    /// Makes creates overwrite, as some servers' do.
    pub fn ignore_conditions(&self) {
        self.service.lock().ignores_conditions = true;
    }

    /// Applies the delayed writes of all clients in a random order.
    pub fn deliver_late_writes(&self) {
        let mut service = self.service.lock();
        let mut writes = std::mem::take(&mut service.late_writes);
        service.random.shuffle(&mut writes);
        for write in writes {
            // Its sender has given up and gets no reply.
            let _ = service.apply(write);
        }
    }

    /// Changes an object in place, as corruption would. Returns whether it exists.
    pub fn tamper(&self, name: &str, change: impl FnOnce(&mut Vec<u8>)) -> bool {
        self.service
            .lock()
            .objects
            .get_mut(name)
            .map(|(bytes, _)| change(Arc::make_mut(bytes)))
            .is_some()
    }

    /// The names of all objects, regardless of faults.
    pub fn names(&self) -> Vec<String> {
        self.service.lock().objects.keys().cloned().collect()
    }

    fn request<T>(&self, serve: impl FnOnce(&mut Service, Faults) -> Result<T>) -> Result<T> {
        let mut client = self.client.lock();
        match client.interruption.take() {
            Some((0, call)) => MutexGuard::unlocked(&mut client, call),
            Some((left, call)) => client.interruption = Some((left - 1, call)),
            None => {}
        }
        match &mut client.requests_left {
            Some(0) => return Err(unavailable("outage")),
            Some(left) => *left -= 1,
            None => {}
        }
        let mut service = self.service.lock();
        if service.random.f64() < client.faults.lost_request {
            return Err(unavailable("loss of a request"));
        }
        serve(&mut service, client.faults)
    }

    fn write(&self, name: &str, write: Write) -> Result<()> {
        check_name(name)?;
        self.request(|service, faults| {
            if service.random.f64() < faults.late_write {
                service.late_writes.push(write);
                return Err(unavailable("timeout"));
            }
            let is_create = matches!(write, Write::Create(..));
            let result = service.apply(write);
            if service.random.f64() >= faults.lost_reply {
                result
            } else if is_create && service.random.bool() {
                Err(Error::AlreadyExists(name.into()))
            } else {
                Err(unavailable("loss of a reply"))
            }
        })
    }
}

impl fmt::Debug for SimulatedBucket {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("SimulatedBucket")
    }
}

impl Bucket for SimulatedBucket {
    fn create(&self, name: &str, payload: Payload) -> Result<()> {
        let bytes = (*payload).as_ref();
        let result = self.write(name, Write::Create(name.into(), bytes.to_vec()));
        self.counters.count_upload(bytes.len(), result)
    }

    fn get(&self, name: &str) -> Result<Vec<u8>> {
        self.counters
            .count_download(self.request(|service, _| Ok(service.object(name)?.0.to_vec())))
    }

    fn get_range(&self, name: &str, range: Range<u64>, _timeout: Duration) -> Result<Vec<u8>> {
        self.counters.count_download(self.request(|service, _| {
            let bytes = service.object(name)?.0.get(range.start as usize..range.end as usize);
            bytes.map(<[u8]>::to_vec).ok_or_else(|| Error::Truncated(name.into()))
        }))
    }

    fn head(&self, name: &str) -> Result<ObjectInfo> {
        let result = self.request(|service, _| Ok(info(name, service.object(name)?)));
        self.counters.count(Request::Get, result)
    }

    fn list(&self, folder: &str, after: Option<&str>, limit: usize) -> Result<Vec<ObjectInfo>> {
        let result = self.request(|service, _| {
            let objects = service.under(folder)?.into_iter().map(|(_, object)| object);
            let later = objects.filter(|it| after.is_none_or(|after| it.name.as_str() > after));
            Ok(later.take(limit).collect())
        });
        self.counters.count(Request::List, result)
    }

    fn folders(&self, folder: &str) -> Result<Vec<String>> {
        let result = self.request(|service, _| {
            let objects = service.under(folder)?;
            let parts = objects.iter().filter_map(|(rest, _)| rest.split_once('/'));
            let mut folders: Vec<String> = parts.map(|(first, _)| first.into()).collect();
            folders.sort_unstable();
            folders.dedup();
            Ok(folders)
        });
        self.counters.count(Request::List, result)
    }

    fn copy(&self, from: &str, to: &str) -> Result<()> {
        self.counters.count(Request::Put, self.write(to, Write::Copy(from.into(), to.into())))
    }

    fn delete(&self, name: &str) -> Result<()> {
        if self.client.lock().is_forbidden_to_delete {
            return self
                .counters
                .count(Request::Delete, Err(Error::Refused("access denied".into())));
        }
        self.counters.count(Request::Delete, self.write(name, Write::Delete(name.into())))
    }

    /// Sequential requests let the seed decide which one fails.
    fn has_latency(&self) -> bool {
        false
    }

    fn stats(&self) -> Stats {
        self.counters.stats()
    }
}
