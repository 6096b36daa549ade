//! Reads frames for FERRICSTORE.CHANGES from the archive.

use std::sync::Arc;

use ferric_archive::Phase;
use ferric_engine::account::{Charge, Purpose};
use ferric_engine::feed::Archived;

use crate::base::job::Job;
use crate::features::archive::{archive_of, archive_status};
use crate::features::feed::Feed;
use crate::features::feed::Fetch;
use crate::features::feed::archive::{Download, Slot};
use crate::features::feed::downloads::start_download;
use crate::node::context::{Context, Fault, Rerun};
use crate::node::server::Server;

const UNCHECKED: Fault = Fault::error("TRYAGAIN cannot read the archive: it has not responded yet");

/// Prepares the download of the chunk with this frame, if there is an archive.
fn download(server: &Server, frame: u64) -> Option<Download> {
    let (archive, timeline) = (archive_of(server)?, archive_status(server)?.timeline);
    // A slow bucket must not keep a closed engine in memory.
    let engine = Arc::downgrade(server.engine());
    let account = Arc::clone(server.engine().account());
    Some(Box::new(move || {
        let mut memory = Charge::new(Purpose::Transfers);
        let mut reserve = |bytes| Ok(memory.reserve(&account, bytes, &|| false)?);
        let frames = match archive.read_frames(timeline, frame, &mut reserve) {
            Ok(frames) => frames,
            Err(error) if error.is_loss() => {
                log::warn!("change feed: frame {frame} is lost in the archive: {error}");
                None
            }
            Err(error) => return Err(error.to_string()),
        };
        let engine = engine.upgrade().ok_or("the store was closed")?;
        Ok(frames.and_then(|frames| engine.archived_frames(frames.bytes)))
    }))
}

/// Archived frames that include this one; `None` if there is no archive, or it lacks the frame.
///
/// # Errors
/// [`Rerun::Waiting`] during the download, and an error reply if the archive is unavailable.
pub(super) fn frames(
    ctx: &mut Context<'_, '_>,
    frame: u64,
) -> Result<Option<Arc<Archived>>, Fault> {
    let (server, session) = (ctx.caller.server, &mut *ctx.caller.session);
    let fetch = session.running.extensions.get::<Fetch>().filter(|fetch| fetch.frame == frame);
    if let Some((fetch, job)) = fetch.zip(session.job()) {
        let outcome = job.outcome().ok_or(Fault::Rerun(Rerun::Waiting))?;
        outcome.map_err(|why| {
            format!("TRYAGAIN cannot read the archive: {}", why.replace(['\r', '\n'], " "))
        })?;
        return Ok(fetch.slot.lock().clone().filter(|frames| frames.contains(frame)));
    }
    // A volume snapshot of a store may share the original's timeline but hold different changes. So
    // only frames that the archiver has verified as this store's are read.
    match archive_status(server).map(|status| (status.phase, status.frame)) {
        None | Some((Phase::Stopped | Phase::Waiting, _)) => return Ok(None),
        Some((_, last)) if frame > last => return Err(UNCHECKED),
        Some(_) => {}
    }
    let timeline = server.engine().timeline();
    Feed::of(server).archived.size_by(server.engine().account());
    if let Some(frames) = Feed::of(server).archived.cached(timeline, frame) {
        return Ok(Some(frames));
    }
    let Some(download) = download(server, frame) else { return Ok(None) };
    let ((job, done), slot) = (Job::new(), Slot::default());
    session.running.extensions.insert(Fetch { frame, slot: Arc::clone(&slot) });
    session.set_job(job);
    start_download(Feed::of(server), (download, timeline, slot, done));
    Err(Fault::Rerun(Rerun::Waiting))
}
