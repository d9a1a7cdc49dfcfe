//! Commands for ACLs and identities: `getAcl`, `setAcl`, `addauth` and `whoami`.

use super::{Arguments, Context, walk};
use crate::formats::export::acl_json;
use crate::formats::failure::{CallError, Failure};
use crate::formats::text;
use crate::terminal::interrupt;
use oxkeeper_driver::{Acl, ZooKeeper};
use serde_json::json;

/// Parses an ACL. Invalid parts are left out, and reported on standard error.
pub(super) fn parse(context: &Context<'_>, acl: &str) -> Vec<Acl> {
    let mut warnings = Vec::new();
    let acl = text::parse_acl(acl, &mut warnings);
    for warning in &warnings {
        context.console.error(warning);
    }
    acl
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
    let version = text::version(arguments.parsed.value("v"))?;

    if arguments.parsed.has("R") {
        return walk::visit(context.session, path, false, &mut |path| {
            match context.session.set_acl(path, &acl, version) {
                Ok(_) => Ok(()),
                // zkCli continues, and prints the errors without newlines.
                Err(error @ CallError::Keeper(..)) if !interrupt::is_pending() => {
                    context.console.print(&error.text());
                    Ok(())
                }
                Err(error) => Err(error.into()),
            }
        });
    }

    let stat = context.session.set_acl(path, &acl, version)?;
    if context.console.is_json() {
        context.console.value(&context.object(json!({"path": path}), Some(&stat)));
    } else if arguments.parsed.has("s") {
        context.console.line(&context.stat_text(&stat));
    }
    Ok(())
}

pub(super) fn add_auth(context: &Context<'_>, arguments: Arguments) -> Result<(), Failure> {
    // Without credentials Java sends null, which servers treat as empty.
    context.session.add_auth(arguments.operand(1), arguments.operand(2).as_bytes());
    Ok(())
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
