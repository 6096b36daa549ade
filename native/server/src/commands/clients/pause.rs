//! CLIENT PAUSE and CLIENT UNPAUSE.

use ferric_values::numbers::parse_i64;
use ferric_values::pattern::is_option;

use crate::base::clock::steady_ms;
use crate::node::context::{Args, Context, Fault, Handlers, Outcome};
use crate::node::fence;
use crate::state::clients::pause::Scope;

pub(crate) const HANDLERS: Handlers = &[("client|pause", pause), ("client|unpause", unpause)];

/// `CLIENT PAUSE milliseconds [WRITE|ALL]`
fn pause(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let scope = match args[3..] {
        [] => Scope::All,
        [mode] if is_option(mode, "all") => Scope::All,
        [mode] if is_option(mode, "write") => Scope::Writes,
        [_] => return Err(Fault::error("ERR CLIENT PAUSE mode must be WRITE or ALL")),
        _ => return Err(super::SYNTAX),
    };
    let millis =
        parse_i64(args[2]).ok_or(Fault::error("ERR timeout is not an integer or out of range"))?;
    let millis = u64::try_from(millis).map_err(|_| Fault::error("ERR timeout is negative"))?;
    fence::request(ctx)?.is_pause = true;
    let server = ctx.caller.server;
    server.node.pause.begin(scope, steady_ms().saturating_add(millis));
    server.node.pause.hold_expiry(server.engine());
    server.node.mesh.wake_inbound();
    ctx.reply.ok();
    Ok(())
}

/// `CLIENT UNPAUSE`
fn unpause(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    ctx.caller.server.node.pause.end();
    ctx.caller.server.node.mesh.wake_inbound();
    ctx.reply.ok();
    Ok(())
}

#[cfg(test)]
mod tests {
    use ferric_test_support::eventually;

    use crate::testing::{Fixture, outlive_ttl};

    #[test]
    fn expired_keys_are_hidden_but_not_removed_during_a_pause() {
        let mut fixture = Fixture::new();
        for command in ["MULTI", "SET key value PX 1", "CLIENT PAUSE 3600000 WRITE", "EXEC"] {
            fixture.run(command);
        }
        outlive_ttl(1);
        assert_eq!(fixture.run("GET key"), "$-1\r\n");
        let info = fixture.run("INFO");
        assert!(
            info.contains("\nexpired_keys:0\r\n") && info.contains("\nreplaying_clients:0\r\n")
        );
        fixture.run("CLIENT UNPAUSE");
        assert_eq!(fixture.run("GET key"), "$-1\r\n");
        assert_eq!(fixture.run("DBSIZE"), ":0\r\n");
        assert_eq!(fixture.server.engine().expiry_holds(), 0);
    }

    #[test]
    fn expiry_resumes_after_a_pause_without_any_further_command() {
        let mut fixture = Fixture::new();
        fixture.run("CLIENT PAUSE 1");
        eventually("the pause releases expiry", || fixture.server.engine().expiry_holds() == 0);
    }

    #[test]
    fn the_next_leader_pauses_only_writes_so_that_it_can_be_unpaused() {
        let mut fixture = Fixture::new();
        fixture.server.node.pause.follow(Some(u64::MAX));
        fixture.server.node.pause.take_over(fixture.server.engine());
        assert!(fixture.run("INFO").contains("paused_actions:write"));
        assert_eq!(fixture.run("CLIENT UNPAUSE"), "+OK\r\n");
        assert_eq!(fixture.run("SET key value"), "+OK\r\n");
    }

    #[test]
    fn no_key_is_evicted_during_a_pause() {
        let mut fixture = Fixture::new();
        fixture.run("SET key value");
        fixture.run("CLIENT PAUSE 3600000 WRITE");
        fixture.run("CONFIG SET maxmemory-policy allkeys-random maxmemory 1");
        assert_eq!(fixture.run("DBSIZE"), ":1\r\n");
        fixture.run("CLIENT UNPAUSE");
        assert_eq!(fixture.run("DBSIZE"), ":0\r\n");
    }
}
