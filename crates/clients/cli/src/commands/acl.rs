//! Commands for ACLs and identities: `getAcl`, `setAcl`, `addauth` and `whoami`.

mod bulk;
mod edit;

use super::{Arguments, Context};
use crate::formats::export::acl_json;
use crate::formats::failure::{CallError, Failure};
use crate::formats::{acl, text};
use crate::session::check_acl;
use edit::Edit;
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

/// Returns the failure of a request with the ACL that [`parse`] has made of `text`.
pub(super) fn failure(error: CallError, text: &str) -> Failure {
    let failure = Failure::from(error);
    if acl::is_partly_valid(text) { failure.into_skipped() } else { failure }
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
    let is_recursive = arguments.parsed.has("R");
    let is_dry_run = arguments.has_switch("dry-run");
    if is_dry_run || arguments.has_switch("add") || arguments.has_switch("remove") {
        let edit = parse_edit(context, &arguments)?;
        let max_depth = if is_recursive { usize::MAX } else { 0 };
        return bulk::edit(context, path, max_depth, edit, is_dry_run);
    }

    let acl = parse(context, arguments.operand(2));
    let failed = |error| failure(error, arguments.operand(2));
    let version = arguments.version()?;
    if is_recursive {
        check_acl(&acl).map_err(failed)?;
        return bulk::replace(context, path, &acl, version);
    }

    let stat = context.session.set_acl(path, &acl, version).map_err(failed)?;
    if context.console.is_json() {
        context.console.value(&context.object(json!({"path": path}), Some(&stat)));
    } else if arguments.parsed.has("s") {
        context.console.line(&context.stat_text(&stat));
    }
    Ok(())
}

fn parse_edit(context: &Context<'_>, arguments: &Arguments) -> Result<Edit, Failure> {
    if arguments.parsed.has("v") || arguments.parsed.has("s") {
        return Err(Failure::refused(
            "-s and -v cannot be combined with --add, --remove or --dry-run",
        ));
    }

    let entries = |text: Option<&str>| -> Result<Vec<Acl>, CallError> {
        let Some(text) = text else { return Ok(Vec::new()) };
        let acl = parse(context, text);
        check_acl(&acl).map(|()| acl)
    };
    match (arguments.switch_value("add"), arguments.switch_value("remove")) {
        (None, None) => Ok(Edit::Replace(entries(Some(arguments.operand(2)))?)),
        (add, remove) => Edit::entries(entries(add)?, entries(remove)?),
    }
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
