//! Tokens: secrets that authenticate a client as a user without its password.
//!
//! Each token is a key in the reserved keyspace, so it is durable, replicated and expires like any
//! key. The key contains the token's SHA-256, never the token. The value is a digest that binds the
//! token to one of the user's passwords, followed by the user's name. Removing a password therefore
//! revokes the tokens created while it was the newest.

pub(crate) mod review;

use std::sync::Arc;

use ferric_engine::Access;
use sha2::{Digest, Sha256};

use crate::node::context::Fault;
use crate::node::server::Server;
use crate::state::acl::Account;
use crate::state::acl::password::Password;
use crate::state::acl::tokens::{is_token, key_of};

pub use review::Reviewer;

const DIGEST_BYTES: usize = 32;

/// The value of a token's key.
pub(crate) struct Record {
    tie: [u8; DIGEST_BYTES],
    pub(crate) user: Vec<u8>,
}

impl Record {
    pub(crate) fn encode(token: &[u8], password: &Password, user: &[u8]) -> Vec<u8> {
        [&tie(token, password), user].concat()
    }

    pub(crate) fn read(access: &mut Access<'_>, key: &[u8]) -> Result<Option<Record>, Fault> {
        let key = access.reserved_key(key);
        let value = access.acquire(&key)?.get(&key)?.map(|entry| entry.image().into_owned());
        let parts = value.as_deref().and_then(<[u8]>::split_first_chunk);
        Ok(parts.map(|(tie, user)| Record { tie: *tie, user: user.to_vec() }))
    }
}

/// The token's user and the password that it is tied to, if `token` is a token and still valid.
///
/// # Errors
/// The store cannot answer the lookup right now.
pub(crate) fn holder(
    server: &Server,
    access: &mut Access<'_>,
    token: &[u8],
) -> Result<Option<(Arc<Account>, Password)>, Fault> {
    // The other groups have only copies from their split, which no revocation reaches.
    if !is_token(token) || !server.groups().routes.load().is_in_first_group() {
        return Ok(None);
    }
    Ok(Record::read(access, &key_of(token))?.and_then(|record| {
        let account = server.acl().find(&record.user)?;
        let user = account.user();
        let password = user.passwords.iter().find(|it| tie(token, it) == record.tie)?;
        user.enabled.then(|| (account, password.clone()))
    }))
}

/// Binds a token to a password. The token is part of the digest, so that an attacker who reads the
/// store cannot use it to guess passwords.
fn tie(token: &[u8], password: &Password) -> [u8; DIGEST_BYTES] {
    Sha256::new().chain_update(token).chain_update(password.to_string()).finalize().into()
}
