//! SYNC, PSYNC and REPLCONF, and FERRICSTORE.EXPORT.
//!
//! A command that starts an export for a connection is its last one. The executor then calls
//! [`send::next_chunk`] instead of running commands, and the connection is closed at the end.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::sync::atomic::Ordering::Relaxed;

use ferric_commands::arguments::parse_i64_or_fault;
use ferric_commands::families::dump::StreamWidth;
use ferric_engine::Access;
use ferric_values::numbers::parse_i64;
use ferric_values::pattern::is_option;

use crate::base::control::Control;
use crate::base::errors::OwnError;
use crate::features::replication::export::queue::{Event, Transfer};
use crate::features::replication::export::send;
use crate::features::replication::export::state::{ExportState, Framing, Stream, put_summary};
use crate::features::replication::export::transfer::{Destination, start_export};
use crate::features::replication::export::{Flavor, Request, Target};
use crate::features::replication::replicas;
use crate::features::replication::replicas::Begin;
use crate::features::replication::replicas::history;
use crate::features::replication::replicas::offsets;
use crate::features::replication::replicas::registry::Plan;
use crate::features::replication::source::snapshot::content_counts;
use crate::features::replication::source::status::source_status;
use crate::features::replication::standby;
use crate::node::context::{Args, Context, Fault, Handlers, Outcome, Rerun};
use crate::node::server::Server;
use crate::node::session::Session;
use crate::state::clients::Transport;

pub(crate) const HANDLERS: Handlers = &[
    ("ferricstore.consumer|replica", limit_replica),
    ("ferricstore.export", export),
    ("psync", sync),
    ("replconf", replconf),
    ("sync", sync),
];

const SYNTAX: Fault = Fault::error("ERR syntax error");
const NO_REPLICAS: Fault = Fault::error(
    "ERR FerricStore cannot be the master of a replica without serve-replicas and PSYNC. For a \
     snapshot, use redis-cli --rdb or REPLCONF rdb-only 1",
);
/// A replica of Redis reconnects at once when SYNC fails, so its refusal is delayed.
const REFUSAL_DELAY_MS: u64 = 1000;
/// The longest host name.
const MAX_WORD_BYTES: usize = 255;

/// `FERRICSTORE.CONSUMER REPLICA replicationid offset`
fn limit_replica(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let limit = u64::try_from(parse_i64_or_fault(args[3])?).ok();
    let limit = limit.filter(|_| args[2].len() == offsets::ID_BYTES);
    offsets::set_limit(ctx.access, args[2], limit.ok_or(SYNTAX)?)?;
    ctx.caller.session.running.sync = true;
    ctx.caller.server.engine().sync_soon();
    ctx.reply.ok();
    Ok(())
}

/// `REPLCONF [option value ...]`
fn replconf(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (pairs, []) = args[1..].as_chunks::<2>() else { return Err(SYNTAX) };
    if let &[[option, name]] = pairs
        && option == standby::OPTION.as_bytes()
    {
        let history = history::read(ctx.access)?;
        ctx.reply.simple(&replicas::standby::greet(ctx.caller.server, history, name)?);
        ExportState::of(ctx.caller.session).introduction.standby =
            Some(String::from_utf8_lossy(name).into());
        ctx.caller.session.group = Some(ctx.caller.server.groups().routes.load().record.id);
        return Ok(());
    }
    let state = ExportState::of(ctx.caller.session);
    for &[option, value] in pairs {
        match &option.to_ascii_lowercase()[..] {
            // Only Redis 8 sends this, but its first releases hold no more than 7.4 does.
            b"capa" if is_option(value, "rdb-channel-repl") => {
                state.introduction.flavor = Some(Flavor::Redis74);
                state.introduction.width = Some(StreamWidth::Guarded);
            }
            b"capa" => state.reads_eof_mark |= is_option(value, "eof"),
            b"rdb-only" => match parse_i64_or_fault(value)? {
                flag @ (0 | 1) => state.is_rdb_only = flag == 1,
                _ => return Err(Fault::error("ERR value is out of range, must be 0 or 1")),
            },
            b"rdb-filter-only" if is_option(value, "functions") => state.is_functions_only = true,
            b"rdb-filter-only" => {
                return Err(Fault::error("ERR the only rdb-filter-only option is 'functions'"));
            }
            b"listening-port" => {
                state.is_replica = true;
                state.introduction.port = parse_i64(value).map_or(0, |port| port as u16);
            }
            // Only Valkey sends this.
            b"version" => {
                let mut numbers = value.split(|byte| *byte == b'.').map_while(parse_i64);
                let version = [numbers.next(), numbers.next()].map(Option::unwrap_or_default);
                state.introduction.flavor = (version >= [9, 0]).then_some(Flavor::Valkey);
                state.introduction.width = Some(if version < [9, 1] {
                    StreamWidth::Padded
                } else {
                    StreamWidth::Shortest
                });
                state.introduction.is_valkey = true;
            }
            b"ip-address" => state.introduction.host = Some(word(value)?),
            name if name == standby::RECEIPT_OPTION.as_bytes() => {
                state.introduction.receipt = Some(word(value)?);
            }
            b"ack" | b"getack" => return Err(NO_REPLICAS),
            _ => {
                let name = option[..option.len().min(128)].escape_ascii();
                return Err(format!("ERR Unrecognized REPLCONF option: {name}").into());
            }
        }
    }
    // A replica cannot choose a group, so it gets that of its node.
    if state.is_replica && !state.is_rdb_only && ctx.caller.session.group.is_none() {
        let routes = ctx.caller.server.groups().routes.load();
        let own = routes.group(routes.own).filter(|_| routes.is_sharded);
        ctx.caller.session.group = own.map(|group| group.id());
    }
    ctx.reply.ok();
    Ok(())
}

/// A value that can stand in a line of INFO.
fn word(value: &[u8]) -> Result<String, Fault> {
    let is_plain = |byte: &u8| byte.is_ascii_graphic() && !b",=".contains(byte);
    let is_valid = value.len() <= MAX_WORD_BYTES && value.iter().all(is_plain);
    is_valid.then(|| String::from_utf8_lossy(value).into()).ok_or(SYNTAX)
}

/// `SYNC` and `PSYNC replication-id offset`
fn sync(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let ExportState { reads_eof_mark, is_rdb_only, is_functions_only, is_replica, .. } =
        *ExportState::of(ctx.caller.session);
    if !is_rdb_only
        && ctx.name == "psync"
        && ctx.caller.server.config().tunables().serves_replicas()
    {
        return serve_replica(ctx, args);
    }
    // `redis-cli --cluster backup` sends a bare SYNC. A replica sends more before it.
    if !is_rdb_only && (is_replica || ctx.name == "psync") {
        let session = &mut *ctx.caller.session;
        let is_delayed = is_replica && session.own_thread;
        if is_delayed && ctx.name == "sync" && !session.toggle_pause() {
            session.running.control = Some(Control::Sleep(REFUSAL_DELAY_MS));
            return Err(Fault::Rerun(Rerun::Paused));
        }
        return Err(NO_REPLICAS);
    }
    let mut head = match ctx.name {
        "psync" => format!("+FULLRESYNC {} 0\r\n", ctx.caller.server.run_id()),
        _ => String::new(),
    };
    let (mut tail, mut destination) = (String::new(), Destination::ClientWithLength);
    if reads_eof_mark {
        // The EOF mark must be unpredictable to clients that write values.
        let mut random = [0; 20];
        getrandom::fill(&mut random)
            .map_err(|error| format!("ERR cannot generate random numbers: {error}"))?;
        tail = random.map(|byte| format!("{byte:02x}")).concat();
        head = format!("{head}$EOF:{tail}\r\n");
        destination = Destination::Client;
    }
    let request = Request { is_functions_only, ..Request::SNAPSHOT };
    start_stream(ctx, request, destination, Framing::Sync { head: Some(head), tail })
}

/// `PSYNC replication-id offset` of a replica.
fn serve_replica(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let server = ctx.caller.server;
    let session = &mut *ctx.caller.session;
    let &[_, id, next] = args else { return Err(SYNTAX) };
    let offset = u64::try_from(parse_i64_or_fault(next)?.saturating_sub(1));
    require_connection(session)?;
    if ExportState::of(session).is_functions_only {
        return Err(Fault::error("ERR rdb-filter-only needs rdb-only"));
    }
    let plan = replicas::plan(server, session);
    let refused = |reason: String| Fault::from(replicas::refusal(&reason));
    // A standby sends its cursor as the ID, and never gets a snapshot in answer to that.
    let cursor = Some(id).filter(|_| plan.standby.is_some() && id != b"?");
    replicas::admit(server, &plan).map_err(refused)?;
    let history = history::read(ctx.access)?;
    let receipt = ExportState::of(session).introduction.receipt.as_ref();
    let is_confirmed = receipt.and_then(|it| history.confirms(it));
    let begin = match cursor {
        Some(it) => Begin::At(
            replicas::standby::position_of(server, it, is_confirmed)?,
            offset.or(Err(SYNTAX))?,
        ),
        None => Begin::Snapshot {
            id: id.into(),
            offset: offset.unwrap_or(0),
            listener: replicas::inquiry::listener_of(session),
            export: export_for,
        },
    };
    if offset.is_ok_and(|offset| replicas::resume(server, session, &plan, id, offset)) {
        ctx.reply.simple("CONTINUE");
    } else {
        replicas::start(server, session, plan, &history, begin).map_err(refused)?;
    }
    session.client().transfer.get_or_init(|| ctx.caller.entry);
    Ok(())
}

fn export_for(server: &Server, plan: &Plan) -> Result<Transfer, String> {
    let request = Request { target: plan.target, ..Request::SNAPSHOT };
    let destination = Destination::Replica(plan.clone());
    start_export(server, request, destination).map_err(|it| it.to_string())
}

fn require_connection(session: &Session) -> Outcome {
    if !session.own_thread || session.forward.is_remote {
        return Err(Fault::error("ERR an export needs a connection that speaks RESP"));
    }
    Ok(())
}

/// `FERRICSTORE.EXPORT target [MODULES] [SKIP] [KEYSONLY] [FILE path]`
fn export(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let flavor = Flavor::named(args[1]).map_err(|why| format!("ERR {why}"))?;
    let target = Target { flavor, has_modules: false, width: None };
    let mut request =
        Request { target, skips_unsupported: false, is_functions_only: false, is_keys_only: false };
    let (mut options, mut path) = (args[2..].iter(), None);
    while let Some(option) = options.next() {
        match &option.to_ascii_lowercase()[..] {
            b"modules" => request.target.has_modules = true,
            b"skip" => request.skips_unsupported = true,
            b"keysonly" => request.is_keys_only = true,
            b"file" => path = Some(*options.next().ok_or(SYNTAX)?),
            _ => return Err(SYNTAX),
        }
    }
    match path {
        Some(path) => export_to_file(ctx, request, path),
        None => start_stream(ctx, request, Destination::Client, Framing::Replies),
    }
}

fn export_to_file(ctx: &mut Context<'_, '_>, request: Request, path: &[u8]) -> Outcome {
    let session = &mut *ctx.caller.session;
    // A remote client could replace any file that the server may write.
    if session.peer().transport != Transport::Embedded {
        return Err(Fault::error("ERR FILE is only for an embedded store; use ferricstore export"));
    }
    let transfer = match session.running.extensions.take::<Transfer>() {
        Some(transfer) => transfer,
        None => {
            refuse_partial_copy(ctx.caller.server, ctx.access)?;
            let destination = Destination::File(OsStr::from_bytes(path).into());
            start_export(ctx.caller.server, request, destination).map_err(|it| it.reply())?
        }
    };
    match transfer.poll() {
        Ok(Event::End(outcome)) => put_summary(ctx.reply, &outcome.map_err(|it| it.reply())?),
        Ok(Event::Length(_) | Event::Start { .. } | Event::Chunk(_)) => {
            return Err(Fault::error(OwnError::Internal.text()));
        }
        Err(job) => {
            session.running.extensions.insert(transfer);
            session.set_job(job);
            return Err(Fault::Rerun(Rerun::Waiting));
        }
    }
    Ok(())
}

/// Refuses during a migration's full sync: the file would look complete but lack data.
pub(crate) fn refuse_partial_copy(server: &Server, access: &mut Access<'_>) -> Outcome {
    let Some(status) = source_status(server) else { return Ok(()) };
    if standby::is_incomplete(&status.position, content_counts(server, access)? == (0, 0)) {
        return Err(Fault::error("NOMASTERLINK the full sync of the live migration is incomplete"));
    }
    Ok(())
}

fn start_stream(
    ctx: &mut Context<'_, '_>,
    request: Request,
    destination: Destination,
    framing: Framing,
) -> Outcome {
    refuse_partial_copy(ctx.caller.server, ctx.access)?;
    let session = &mut *ctx.caller.session;
    require_connection(session)?;
    let transfer =
        start_export(ctx.caller.server, request, destination).map_err(|error| error.reply())?;
    ExportState::of(session).stream = Some(Box::new(Stream { transfer, framing }));
    session.output_source = Some(send::next_chunk);
    session.client().transfer.get_or_init(|| ctx.caller.entry);
    // Opening the copy may take longer than a client may be idle.
    session.client().no_timeout.store(true, Relaxed);
    // Ends this call, so that no further command runs.
    session.running.control = Some(Control::Sleep(0));
    Ok(())
}
