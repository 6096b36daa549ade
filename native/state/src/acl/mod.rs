//! Access control: users, and which commands, keys and channels they may use (ACL).
//!
//! A session refers to an [`Account`], whose rules are replaced as a whole when they change.
//! `Server::permit` is the only place where a command is allowed or denied: for the executor, EXEC,
//! scripts and unblocked clients. For an unrestricted user it only reads a flag.

mod absent;
pub mod account;
mod attempts;
mod command_set;
mod databases;
mod denied;
mod file;
mod log;
pub mod password;
mod rules;
mod saved;
mod selector;
#[cfg(test)]
mod tests;
mod text;
pub mod tokens;
mod user;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};

use ferric_commands::RedisVersion;
use ferric_commands::table::CommandEntry;
use ferric_commands::{Args, Fault, Rerun};
use ferric_engine::io::Io;
use ferric_runtime::sync::{Mutex, RwLock};

use crate::audit::{Audit, Record, UNKNOWN_USER};
use crate::base::clock::{steady_ms, wall_clock_us};
use crate::base::options::ServerOptions;
use crate::clients::Client;
use attempts::LoginThrottle;
use password::Candidate;
use rules::join_selectors;

pub use account::Account;
pub use command_set::{CATEGORIES, CommandSet};
pub use databases::DatabaseScope;
pub use denied::CallOrigin;
pub use file::File;
pub use log::{Denial, Log};
pub use rules::is_word;
pub use selector::Selector;
pub use text::{NO_PASSWORD, parse_password_rules, password_rule};
pub use user::User;

/// The user of clients that have not logged in as another one.
pub const DEFAULT: &[u8] = b"default";

/// Checks whether an ACL file can be loaded.
///
/// # Errors
/// All errors in the file, on one line.
pub fn verify(path: &Path, text: &[u8]) -> Result<(), String> {
    file::parse(path, text, false).map(drop)
}

/// A command whose rights are checked.
pub struct Request<'r> {
    pub entry: &'r CommandEntry,
    pub args: Args<'r>,
    pub scope: DatabaseScope,
}

/// All users of a server.
pub struct Acl {
    default: Arc<Account>,
    /// The account of the embedded API, which is exempt from ACL rules.
    trusted: Arc<Account>,
    users: RwLock<BTreeMap<Box<[u8]>, Arc<Account>>>,
    /// Serializes changes to users, so that none is lost.
    changing: Mutex<()>,
    version: AtomicU64,
    /// Whether clients have to log in before they can do anything.
    closed: AtomicBool,
    /// Whether new users may use all channels (`acl-pubsub-default`).
    open_channels: AtomicBool,
    slow_passwords: AtomicBool,
    /// Number of users with an Argon2id password.
    slow_users: AtomicUsize,
    log: Log,
    attempts: LoginThrottle,
    audit: Arc<Audit>,
    file: File,
    /// Users from the startup options. They override the file.
    given: Mutex<BTreeMap<Box<[u8]>, User>>,
    saved: Mutex<saved::Saved>,
}

impl Acl {
    /// Creates an ACL with only the default user, which is unrestricted and needs no password.
    pub fn new(file: File) -> Acl {
        let default = Account::new(DEFAULT, User::unrestricted());
        Acl {
            trusted: Account::new(DEFAULT, User::unrestricted()),
            users: RwLock::new(BTreeMap::from([(DEFAULT.into(), Arc::clone(&default))])),
            default,
            changing: Mutex::default(),
            version: AtomicU64::new(0),
            closed: AtomicBool::new(false),
            open_channels: AtomicBool::new(false),
            slow_passwords: AtomicBool::new(false),
            slow_users: AtomicUsize::new(0),
            log: Log::default(),
            attempts: LoginThrottle::default(),
            audit: Arc::default(),
            file,
            given: Mutex::default(),
            saved: Mutex::default(),
        }
    }

    /// The initial user of every client.
    pub fn default(&self) -> &Arc<Account> {
        &self.default
    }

    /// The user of the embedding application.
    pub fn trusted(&self) -> &Arc<Account> {
        &self.trusted
    }

    /// Whether clients have to log in before they can do anything.
    #[inline]
    pub fn is_closed(&self) -> bool {
        self.closed.load(Relaxed)
    }

    /// Whether new users may use all channels.
    pub(crate) fn open_channels(&self) -> bool {
        self.open_channels.load(Relaxed)
    }

    /// Sets `acl-pubsub-default`.
    pub(crate) fn set_open_channels(&self, open: bool) {
        self.open_channels.store(open, Relaxed);
    }

    /// Recent denials.
    pub fn log(&self) -> &Log {
        &self.log
    }

    /// Failed logins.
    pub fn attempts(&self) -> &LoginThrottle {
        &self.attempts
    }

    /// The audit event queue.
    #[inline]
    pub fn audit(&self) -> &Arc<Audit> {
        &self.audit
    }

    /// The ACL file.
    pub fn file(&self) -> &File {
        &self.file
    }

    /// The user of this name.
    pub fn find(&self, name: &[u8]) -> Option<Arc<Account>> {
        self.users.read().get(name).cloned()
    }

    /// Grows after every change of a user.
    pub fn version(&self) -> u64 {
        self.version.load(Acquire)
    }

    /// All users, sorted by name.
    pub fn users(&self) -> Vec<Arc<Account>> {
        self.users.read().values().cloned().collect()
    }

    /// Sets the default user's password (`requirepass`). An empty one means that none is needed.
    pub(crate) fn set_password(&self, plaintext: &[u8]) {
        let _changing = self.changing.lock();
        let mut user = (*self.default.user()).clone();
        user.require(plaintext);
        self.set(&self.default, user);
    }

    /// Like `set_password`, for a result of [`User::password_rules`].
    pub(crate) fn set_password_hashes(&self, rules: &str) {
        let _changing = self.changing.lock();
        let mut user = (*self.default.user()).clone();
        user.require_hashes(rules);
        self.set(&self.default, user);
    }

    /// Returns the user if the name and password are valid.
    ///
    /// # Errors
    /// [`Rerun::Long`] if verification needs a slow hash and `may_block` is false.
    pub fn log_in(
        &self,
        name: &[u8],
        plaintext: &[u8],
        may_block: bool,
    ) -> Result<Option<Arc<Account>>, Fault> {
        // Hash first, so that timing does not reveal whether the user exists.
        let given = Candidate::new(plaintext);
        let account = self.find(name);
        let user = account.as_ref().map(|account| account.user());
        let admits = if user.as_ref().is_some_and(|user| user.admits_cached(&given)) {
            true
        } else if !self.has_slow_passwords() {
            false
        } else if may_block {
            User::admits_slowly(user.as_deref(), &given)
        } else {
            return Err(Fault::Rerun(Rerun::Long));
        };
        Ok(account.filter(|_| admits))
    }

    /// Whether verifying a password may need a slow hash.
    pub fn has_slow_passwords(&self) -> bool {
        self.slow_passwords() || self.slow_users.load(Relaxed) > 0
    }

    /// Whether new passwords are stored as Argon2id hashes (`password-hash`).
    pub(crate) fn slow_passwords(&self) -> bool {
        self.slow_passwords.load(Relaxed)
    }

    /// Sets `password-hash`.
    pub(crate) fn set_slow_passwords(&self, slow: bool) {
        self.slow_passwords.store(slow, Relaxed);
    }

    /// Applies rules to a user atomically, creating it if necessary, unless `admit` refuses the
    /// result. Slow if the rules contain passwords and Argon2id is in use.
    ///
    /// # Errors
    /// The error line, without its `-`.
    pub fn change(
        &self,
        name: &[u8],
        rules: &[&[u8]],
        admit: impl FnOnce(&User) -> Result<(), &'static str>,
    ) -> Result<Arc<Account>, Vec<u8>> {
        let _changing = self.changing.lock();
        let user = self.find(name).map(|account| (*account.user()).clone());
        let user = self.apply_rules(user, rules)?;
        admit(&user)?;
        Ok(self.store(name, user))
    }

    /// Returns the result of applying rules to `user`, or to a new user. Stores nothing, and may be
    /// as slow as [`Acl::change`].
    ///
    /// # Errors
    /// The error line, without its `-`.
    pub fn apply_rules(&self, user: Option<User>, rules: &[&[u8]]) -> Result<User, Vec<u8>> {
        let rules = join_selectors(rules).map_err(|start| {
            let text = b"ERR Unmatched parenthesis in acl selector starting at '";
            [text, start, b"'."].concat()
        })?;
        let open = self.open_channels();
        let mut user = user.unwrap_or_else(|| User::new(open));
        for rule in &rules {
            let applied = match rule.as_slice() {
                [b'>', plaintext @ ..] if self.slow_passwords() => user.add_slowly(plaintext),
                rule => user.apply(rule, open),
            };
            applied.map_err(|error| {
                let reason = format!("': {error}");
                [b"ERR Error in ACL SETUSER modifier '", rule.as_slice(), reason.as_bytes()]
                    .concat()
            })?;
        }
        Ok(user)
    }

    /// Replaces a user's rules, or creates it.
    pub fn put(&self, name: &[u8], user: User) -> Arc<Account> {
        let _changing = self.changing.lock();
        self.store(name, user)
    }

    /// Like `put`, for a caller that holds `changing`.
    fn store(&self, name: &[u8], user: User) -> Arc<Account> {
        match self.find(name) {
            Some(account) => {
                self.set(&account, user);
                account
            }
            None => {
                self.slow_users.fetch_add(user.has_slow_password().into(), Relaxed);
                let account = Account::new(name, user);
                self.users.write().insert(name.into(), Arc::clone(&account));
                self.version.fetch_add(1, Release);
                account
            }
        }
    }

    /// Deletes a user. Its connected clients lose all permissions.
    pub fn remove(&self, name: &[u8]) -> Option<Arc<Account>> {
        let _changing = self.changing.lock();
        self.delete(name)
    }

    /// Like `remove`, for a caller that holds `changing`.
    fn delete(&self, name: &[u8]) -> Option<Arc<Account>> {
        let account = self.users.write().remove(name)?;
        self.slow_users.fetch_sub(account.user().has_slow_password().into(), Relaxed);
        account.close();
        self.version.fetch_add(1, Release);
        Some(account)
    }

    /// All users in the ACL file format.
    pub fn to_text(&self) -> Vec<u8> {
        let mut text = Vec::new();
        for account in self.users() {
            account.describe(&mut text);
            text.push(b'\n');
        }
        text
    }

    /// Replaces all users with those of the file. Users that remain are updated in place, so that
    /// their clients stay logged in. `password` is the hash of `requirepass`, which overrides the
    /// file.
    ///
    /// # Errors
    /// The errors in the file, on one line. Nothing is changed.
    pub fn load(&self, password: &[u8]) -> Result<(), String> {
        let text = self.read_file()?;
        self.replace(&text, password)
    }

    fn read_file(&self) -> Result<Vec<u8>, String> {
        self.file.read().map_err(|error| {
            let path = self.file.path().display();
            format!("Error loading ACLs, opening file '{path}': {error}. ")
        })
    }

    /// The users that ACL LOAD would produce, ignoring `requirepass`.
    ///
    /// # Errors
    /// The errors in the file, on one line.
    pub fn users_in_file(&self) -> Result<BTreeMap<Box<[u8]>, User>, String> {
        let mut users = self.parse(&self.read_file()?)?;
        users.entry(DEFAULT.into()).or_insert_with(|| self.undefined_default());
        Ok(users)
    }

    /// A warning if there is an ACL file, and clients need no login because it does not mention the
    /// default user. An empty file is the usual cause: a secret that was not filled in.
    pub fn open_access_warning(&self) -> Option<String> {
        if !self.is_wide_open() {
            return None;
        }
        let users = self.parse(&self.file.read().ok()?).ok()?;
        if users.contains_key(DEFAULT) {
            return None;
        }
        let path = self.file.path().display();
        let cause = if users.is_empty() { "is empty" } else { "does not define the user default" };
        Some(format!(
            "the ACL file {path} {cause}, so the server is open: clients can run every command \
             without a password. Set FERRICSTORE_PASSWORD, or add your users and the line \
             `user default off` to the file"
        ))
    }

    /// Logs the [`Acl::open_access_warning`], if there is one.
    pub fn warn_of_open_access(&self) {
        if let Some(warning) = self.open_access_warning() {
            ::log::warn!("{warning}");
        }
    }

    /// Parses `text` and adds the users from the startup options.
    fn parse(&self, text: &[u8]) -> Result<BTreeMap<Box<[u8]>, User>, String> {
        let mut users = file::parse(self.file.path(), text, self.open_channels())?;
        users.extend(self.given.lock().clone());
        Ok(users)
    }

    /// Replaces all users with those in `text` and those from the startup options.
    fn replace(&self, text: &[u8], password: &[u8]) -> Result<(), String> {
        let _changing = self.changing.lock();
        let mut users = file::parse(self.file.path(), text, self.open_channels())?;
        self.saved.lock().set_text(text, users.get(DEFAULT));
        users.extend(self.given.lock().clone());
        let mut default = users.remove(DEFAULT).unwrap_or_else(|| match password {
            [] => self.undefined_default(),
            _ => User::unrestricted(),
        });
        if !password.is_empty() {
            default.require_hashes(&String::from_utf8_lossy(password));
        }
        users.insert(DEFAULT.into(), default);
        for gone in self.users().iter().filter(|it| !users.contains_key(it.name())) {
            self.delete(gone.name());
        }
        for (name, user) in users {
            self.store(&name, user);
        }
        self.mark_unchanged();
        Ok(())
    }

    fn set(&self, account: &Arc<Account>, user: User) {
        self.slow_users.fetch_add(user.has_slow_password().into(), Relaxed);
        self.slow_users.fetch_sub(account.user().has_slow_password().into(), Relaxed);
        account.set(user);
        self.closed.store(!self.default.user().needs_no_login(), Relaxed);
        self.version.fetch_add(1, Release);
    }

    /// Checks that a client's user may run a command with these arguments, and records a denial.
    ///
    /// # Errors
    /// The error line, without its `-`.
    #[cold]
    pub fn check(
        &self,
        account: &Account,
        client: &Client,
        Request { entry, args, scope }: Request<'_>,
        origin: CallOrigin,
        version: RedisVersion,
    ) -> Result<(), Vec<u8>> {
        account.user().check(entry, args, scope).map_err(|denied| {
            let object = denied.object(entry, args);
            self.note(denied.reason(), origin, object, account.name(), client);
            denied.text(entry, args, origin, account.name(), version)
        })
    }

    /// Records a denial in the ACL log and the audit queue.
    #[cold]
    pub fn note(
        &self,
        reason: &'static str,
        origin: CallOrigin,
        object: &[u8],
        user: &[u8],
        client: &Client,
    ) {
        if self.audit.is_on() {
            let is_user = client.account.load().name() == user || self.find(user).is_some();
            let user = if is_user { user } else { UNKNOWN_USER };
            self.audit.add(Record::denial(reason, object, user, client));
        }
        let time_ms = wall_clock_us() / 1000;
        let mut line = String::new();
        client.describe(&mut line, steady_ms(), &[], RedisVersion::V7_0);
        let (object, user) = (object.to_vec(), user.to_vec());
        let context = origin.name();
        self.log.add(Denial { reason, context, object, user, client: line, time_ms });
    }
}

/// The users, from the file that the options name, or else from `default_file` if it exists.
pub(crate) fn open_users(
    io: Arc<dyn Io>,
    default_file: PathBuf,
    options: &ServerOptions,
) -> Result<Arc<Acl>, String> {
    let path = options.acl_file.clone().unwrap_or(default_file);
    let given = |wanted: &'static str| {
        options.parameters.iter().filter(move |(name, _)| name == wanted).map(|(_, value)| value)
    };
    let lines: String = given("user").map(|user| format!("user {user}\n")).collect();
    let acl = Acl::new(File::new(io, path));
    acl.set_open_channels(given("acl-pubsub-default").any(|value| value == "allchannels"));
    let password = options.password.as_deref().and_then(password_rule).unwrap_or_default();
    let has_file = options.acl_file.is_some() || acl.file().exists();
    let load = || {
        *acl.given.lock() = file::parse(Path::new("user"), lines.as_bytes(), acl.open_channels())?;
        if has_file { acl.load(&password) } else { acl.replace(b"", &password) }
    };
    load().map_err(|errors| errors.trim_end().to_owned())?;
    Ok(Arc::new(acl))
}
