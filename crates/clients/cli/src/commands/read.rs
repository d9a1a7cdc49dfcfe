//! Commands that read: `ls`, `ls2`, `get`, `stat`, `getAllChildrenNumber`, `getEphemerals`, `sync`
//! and `version`.

use super::walk::{self, Leaves};
use super::{Arguments, Context};
use crate::formats::export::data_json_field;
use crate::formats::failure::{CallError, Failure};
use crate::formats::text;
use crate::session::sort;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use oxkeeper_proto::ErrorCode;
use serde_json::json;

pub(super) fn ls(context: &Context<'_>, mut arguments: Arguments) -> Result<(), Failure> {
    if arguments.parsed.has("?") {
        context
            .console
            .print(&format!("usage: ls [options] path\n{}", arguments.command.options.help()));
    }

    arguments.retain_old_watch_form(context, "ls [-w] path")?;
    if arguments.parsed.operands.len() < 2 {
        return Err(arguments.usage());
    }

    let path = arguments.operand(1);
    let watch = arguments.parsed.has("w");
    if arguments.parsed.has("R") {
        let progress = context.progress_beside_output("Listing");
        let leaves = if watch { Leaves::Watch } else { Leaves::List };
        return walk::visit(context.session, path, leaves, &mut |path| {
            progress.add(1);
            context.print_result(|| path.to_owned(), || json!({"path": path}));
            Ok(())
        });
    }
    list_children(context, path, watch, arguments.parsed.has("s"))
}

pub(super) fn ls2(context: &Context<'_>, arguments: Arguments) -> Result<(), Failure> {
    list_children(context, arguments.operand(1), arguments.parsed.operands.len() > 2, true)
}

fn list_children(
    context: &Context<'_>,
    path: &str,
    watch: bool,
    with_stat: bool,
) -> Result<(), Failure> {
    let (mut children, stat) = context.session.call(path, |zk| zk.children(path, watch))?;
    sort(&mut children);

    let stat = with_stat.then_some(&stat);
    let text = || {
        let mut text = text::list(&children);
        if let Some(stat) = stat {
            text += "\n";
            text += &context.stat_text(stat);
        }
        text
    };
    context
        .print_result(text, || context.object(json!({"path": path, "children": children}), stat));
    Ok(())
}

pub(super) fn get(context: &Context<'_>, mut arguments: Arguments) -> Result<(), Failure> {
    arguments.retain_old_watch_form(context, "get [-s] [-w] path")?;
    let path = arguments.operand(1);
    let is_pretty = arguments.has_switch("pretty");
    if is_pretty
        && (arguments.has_switch("value") || arguments.parsed.has("b") || arguments.parsed.has("x"))
    {
        return Err(Failure::refused("--pretty cannot be combined with --value, -b or -x"));
    }

    let (data, stat) = context.session.call(path, |zk| zk.get(path, arguments.parsed.has("w")))?;
    if arguments.has_switch("value") {
        print_raw(context, data.unwrap_or_default(), arguments.parsed.has("b"));
        return Ok(());
    }

    let stat = arguments.parsed.has("s").then_some(&stat);
    let view = if is_pretty { data.as_deref().map(oxkeeper_value::decode) } else { None };
    let text = || {
        // As in zkCli, null data becomes the text "null", which is then encoded.
        let bytes = data.as_deref().unwrap_or(b"null");
        let mut text = if let Some(view) = &view {
            view.text.clone()
        } else if arguments.parsed.has("x") {
            text::hex_dump(bytes)
        } else if arguments.parsed.has("b") {
            STANDARD.encode(bytes)
        } else {
            text::data(bytes).into_owned()
        };
        if let Some(stat) = stat {
            text += "\n";
            text += &context.stat_text(stat);
        }
        text
    };

    let (key, value) = data_json_field(data.as_deref(), arguments.parsed.has("b"));
    context.print_result(text, || {
        let mut object = context.object(json!({"path": path, key: value}), stat);
        if let Some(view) = &view {
            object["format"] = view.format.name().into();
            object["pretty"] = view.text.as_str().into();
        }
        object
    });

    if view.is_some_and(|view| view.is_truncated) {
        context.console.error("The view is truncated; `get --value` prints all data.");
    }
    Ok(())
}

/// Prints the output of `get --value`.
fn print_raw(context: &Context<'_>, data: Vec<u8>, is_base64: bool) {
    let bytes = if is_base64 { STANDARD.encode(data).into_bytes() } else { data };
    context.console.bytes(&bytes);

    // The prompt needs a line of its own.
    if context.is_terminal {
        context.console.line("");
    }
}

pub(super) fn stat(context: &Context<'_>, mut arguments: Arguments) -> Result<(), Failure> {
    arguments.retain_old_watch_form(context, "stat [-w] path")?;
    let path = arguments.operand(1);
    let found = context.session.call(path, |zk| zk.exists(path, arguments.parsed.has("w")))?;
    let stat = found.ok_or_else(|| CallError::Keeper(ErrorCode::NO_NODE, Some(path.to_owned())))?;
    context.print_result(
        || context.stat_text(&stat),
        || context.object(json!({"path": path}), Some(&stat)),
    );
    Ok(())
}

pub(super) fn all_children_number(
    context: &Context<'_>,
    arguments: Arguments,
) -> Result<(), Failure> {
    let path = arguments.operand(1);
    let number = context.session.call(path, |zk| zk.all_children_number(path))?;
    context.print_result(|| number.to_string(), || json!({"path": path, "number": number}));
    Ok(())
}

pub(super) fn ephemerals(context: &Context<'_>, arguments: Arguments) -> Result<(), Failure> {
    let prefix = if arguments.parsed.operands.len() < 2 { "/" } else { arguments.operand(1) };
    let paths = context.session.ephemerals(prefix)?;
    context.print_result(|| text::list(&paths), || json!({"prefix": prefix, "ephemerals": paths}));
    Ok(())
}

pub(super) fn sync(context: &Context<'_>, arguments: Arguments) -> Result<(), Failure> {
    let path = arguments.operand(1);
    let code = context.session.sync(path)?;
    let text = || {
        if code == ErrorCode::OK {
            "Sync is OK".to_owned()
        } else {
            format!("Sync has failed. rc={}", code.0)
        }
    };
    context.print_result(text, || json!({"path": path, "rc": code.0}));
    if code == ErrorCode::OK { Ok(()) } else { Err(Failure::Reported) }
}

pub(super) fn version(context: &Context<'_>, _: Arguments) -> Result<(), Failure> {
    context.print_result(
        || format!("ZooKeeper CLI version: {}", context.version),
        || json!({"version": context.version}),
    );
    Ok(())
}
