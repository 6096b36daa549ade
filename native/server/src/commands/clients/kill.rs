//! CLIENT KILL.

use std::sync::Arc;

use ferric_values::numbers::parse_i64;
use ferric_values::pattern::is_option;

use super::SYNTAX;
use super::list::{Kind, kind};
use crate::base::clock::steady_ms;
use crate::node::context::{Args, Context, Fault, Handlers, Outcome};
use crate::node::disconnect::disconnect;
use crate::state::acl::account::Account;
use crate::state::clients::Client;

pub(crate) const HANDLERS: Handlers = &[("client|kill", kill)];

/// Selects the connections that match all given filters.
#[derive(Default)]
struct Filter<'a> {
    id: Option<u64>,
    address: Option<&'a [u8]>,
    local: Option<&'a [u8]>,
    kind: Option<Kind>,
    /// Connected before then, by [`steady_ms`].
    before_ms: Option<u64>,
    user: Option<Arc<Account>>,
    /// The caller's id, to be spared.
    spared: Option<u64>,
}

impl Filter<'_> {
    fn matches(&self, client: &Client) -> bool {
        self.spared != Some(client.id)
            && self.id.is_none_or(|id| id == client.id)
            && self.address.is_none_or(|address| address == client.address().as_bytes())
            && self.local.is_none_or(|local| local == client.local().as_bytes())
            && self.kind.is_none_or(|kind| kind.matches(client))
            && self.before_ms.is_none_or(|before| client.created_ms <= before)
            && self.user.as_ref().is_none_or(|user| Arc::ptr_eq(user, &client.account.load()))
    }
}

fn parse<'a>(ctx: &Context<'_, '_>, args: &[&'a [u8]]) -> Result<Filter<'a>, Fault> {
    let own = ctx.caller.session.id();
    let mut filter = Filter { spared: Some(own), ..Filter::default() };
    for pair in args.chunks(2) {
        let [option, value] = *pair else { return Err(SYNTAX) };
        if is_option(option, "id") {
            let id = parse_i64(value).filter(|&id| id > 0).map(i64::unsigned_abs);
            let id = id.ok_or(Fault::error("ERR client-id should be greater than 0"))?;
            filter.id = Some(id);
        } else if is_option(option, "type") {
            filter.kind = Some(kind(value)?);
        } else if is_option(option, "addr") {
            filter.address = Some(value);
        } else if is_option(option, "maxage") {
            let age = parse_i64(value)
                .ok_or(Fault::error("ERR maxage is not an integer or out of range"))?;
            let age = u64::try_from(age).ok().filter(|&seconds| seconds > 0);
            let age = age.ok_or(Fault::error("ERR maxage should be greater than 0"))?;
            filter.before_ms = Some(steady_ms().saturating_sub(age.saturating_mul(1000)));
        } else if is_option(option, "laddr") {
            filter.local = Some(value);
        } else if is_option(option, "user") {
            let unknown = || Fault::Bytes([b"ERR No such user '", value, b"'"].concat());
            filter.user = Some(ctx.caller.server.acl().find(value).ok_or_else(unknown)?);
        } else if is_option(option, "skipme") && is_option(value, "yes") {
            filter.spared = Some(own);
        } else if is_option(option, "skipme") && is_option(value, "no") {
            filter.spared = None;
        } else {
            return Err(SYNTAX);
        }
    }
    Ok(filter)
}

fn kill(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    if let [address] = args[2..] {
        let filter = Filter { address: Some(address), ..Filter::default() };
        if disconnect(ctx, |client| filter.matches(client)) == 0 {
            return Err(Fault::error("ERR No such client"));
        }
        ctx.reply.ok();
        return Ok(());
    }
    let filter = parse(ctx, &args[2..])?;
    let closed = disconnect(ctx, |client| filter.matches(client));
    ctx.reply.integer(i64::try_from(closed).unwrap_or(i64::MAX));
    Ok(())
}
