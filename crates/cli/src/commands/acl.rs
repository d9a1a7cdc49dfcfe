//! Commands for ACLs and identities: `getAcl`, `setAcl`, `addauth` and `whoami`.

use super::{Arguments, Context, walk};
use crate::formats::export::acl_json;
use crate::formats::failure::{CallError, Failure};
use crate::formats::{acl, text};
use crate::session::check_acl;
use crate::terminal::interrupt;
use oxkeeper_driver::{Acl, ZooKeeper};
use oxkeeper_proto::ErrorCode;
use serde_json::json;

/// Parses an ACL. If a part is malformed, it reports that on standard error and returns the empty
/// ACL, which the session refuses to send.
pub(super) fn parse(context: &Context<'_>, text: &str) -> Vec<Acl> {
    acl::parse(text).unwrap_or_else(|errors| {
        context.console.error(&errors.join("\n"));
        Vec::new()
    })
}

/// Returns whether the server has hidden the password hash, as it does without ADMIN permission.
pub(super) fn is_masked(entry: &Acl) -> bool {
    entry.scheme == "digest" && entry.id.ends_with(":x")
}

pub(super) fn get_acl(context: &Context<'_>, arguments: Arguments) -> Result<(), Failure> {
    let path = arguments.operand(1);
    let (acl, stat) = context.session.call(path, |zk| zk.get_acl(path))?;

    let stat = arguments.parsed.has("s").then_some(&stat);
    let text = || {
        let mut lines: Vec<String> = acl.iter().map(text::acl_entry).collect();
        lines.extend(stat.map(|stat| context.stat_text(stat)));
        lines.join("\n")
    };
    context
        .print_result(text, || context.object(json!({"path": path, "acl": acl_json(&acl)}), stat));
    Ok(())
}

pub(super) fn set_acl(context: &Context<'_>, arguments: Arguments) -> Result<(), Failure> {
    let path = arguments.operand(1);
    let acl = parse(context, arguments.operand(2));
    let version = arguments.version()?;
    if arguments.parsed.has("R") {
        return set_acl_recursively(context, path, &acl, version);
    }

    let stat = context.session.set_acl(path, &acl, version)?;
    if context.console.is_json() {
        context.console.value(&context.object(json!({"path": path}), Some(&stat)));
    } else if arguments.parsed.has("s") {
        context.console.line(&context.stat_text(&stat));
    }
    Ok(())
}

/// Runs `setAcl -R`. As in zkCli, it continues after a znode that the server refuses.
fn set_acl_recursively(
    context: &Context<'_>,
    root: &str,
    acl: &[Acl],
    version: i32,
) -> Result<(), Failure> {
    check_acl(acl)?;

    let mut is_complete = true;
    walk::visit(context.session, root, false, &mut |path| {
        match context.session.set_acl(path, acl, version) {
            Ok(_) => {}
            Err(error @ CallError::Keeper(..)) if !interrupt::is_pending() => {
                // A znode that was deleted meanwhile needs no ACL.
                is_complete &= error.is(ErrorCode::NO_NODE);
                if context.console.is_json() {
                    context.console.failure(&error.into());
                } else {
                    // zkCli prints the errors without newlines.
                    context.console.print(&error.text());
                }
            }
            Err(error) => return Err(error.into()),
        }
        Ok(())
    })?;
    if is_complete { Ok(()) } else { Err(Failure::Reported) }
}

pub(super) fn add_auth(context: &Context<'_>, arguments: Arguments) -> Result<(), Failure> {
    // Without credentials Java sends null, which servers treat as empty.
    let result = context.session.add_auth(arguments.operand(1), arguments.operand(2).as_bytes());
    match result {
        // zkCli reports a refusal only as an event.
        Err(error)
            if error.is(ErrorCode::AUTH_FAILED) && context.console.prints_session_events() =>
        {
            Err(Failure::Reported)
        }
        result => Ok(result?),
    }
}

pub(super) fn who_am_i(context: &Context<'_>, _: Arguments) -> Result<(), Failure> {
    // zkCli ignores errors of this call, and so reports success without a connection.
    let identities = context.session.call_unchecked("", ZooKeeper::who_am_i)?;
    let text = || {
        let lines: Vec<String> = identities
            .iter()
            .map(|identity| format!("\n{}: {}", identity.scheme, identity.user))
            .collect();
        format!("Auth scheme: User{}", lines.concat())
    };
    context.print_result(text, || {
        identities
            .iter()
            .map(|identity| json!({"scheme": identity.scheme, "user": identity.user}))
            .collect()
    });
    Ok(())
}
