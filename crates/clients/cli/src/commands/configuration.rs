//! Commands for the configuration of the ensemble: `config` and `reconfig`.

use super::{Arguments, Context};
use crate::formats::failure::Failure;
use crate::formats::membership;
use crate::formats::text;
use crate::terminal::files;
use oxkeeper_java_text::{bounded, os_error_text};
use oxkeeper_proto::path::CONFIG;
use serde_json::json;

pub(super) fn config(context: &Context<'_>, arguments: Arguments) -> Result<(), Failure> {
    let (data, stat) =
        context.session.call(CONFIG, |zk| zk.get_config(arguments.parsed.has("w")))?;
    let stat = arguments.parsed.has("s").then_some(&stat);
    let data = text::data(data.as_deref().unwrap_or(b"null"));
    let output = if arguments.parsed.has("c") {
        membership::client_addresses(&data)
    } else {
        data.into_owned()
    };

    let text = || match stat {
        Some(stat) => format!("{output}\n{}", context.stat_text(stat)),
        None => output.clone(),
    };
    context.print_result(text, || context.object(json!({"config": output}), stat));
    Ok(())
}

pub(super) fn reconfig(context: &Context<'_>, arguments: Arguments) -> Result<(), Failure> {
    let options = &arguments.parsed;
    let is_bulk = options.has("file") || options.has("members");
    let is_incremental = options.has("add") || options.has("remove");
    if !is_bulk && !is_incremental {
        return Err(arguments.usage());
    }

    let from_config: i64 = options
        .value("v")
        .map_or(Ok(-1), |version| text::java_number(version, 16))
        .map_err(|_| Failure::refused("-v must be followed by a long (configuration version)"))?;

    if is_bulk && is_incremental {
        return Err(Failure::refused(
            "Can't use -file or -members together with -add or -remove (mixing incremental and \
             non-incremental modes is not allowed)",
        ));
    }
    if options.has("file") && options.has("members") {
        return Err(Failure::refused(
            "Can't use -file and -members together (conflicting non-incremental modes)",
        ));
    }

    let lower = |name| options.value(name).map(str::to_lowercase);
    let members = match options.value("file") {
        Some(file) => Some(read_members(file)?),
        None => lower("members"),
    };
    let result = context.session.reconfig(
        lower("add").as_deref(),
        lower("remove").as_deref(),
        members.as_deref(),
        from_config,
    );
    let (data, stat) = result.map_err(|error| {
        let failure = Failure::from(error);
        if context.console.is_read_by_a_person() { failure.with_reconfig_hint() } else { failure }
    })?;

    let configuration = text::data(data.as_deref().unwrap_or_default());
    let stat = options.has("s").then_some(&stat);
    let text = || {
        let output = format!("Committed new configuration:\n{configuration}");
        stat.map_or_else(|| output.clone(), |stat| format!("{output}\n{}", context.stat_text(stat)))
    };
    context.print_result(text, || context.object(json!({"config": configuration}), stat));
    Ok(())
}

fn read_members(file: &str) -> Result<String, Failure> {
    let invalid = |message: &str| Failure::refused(format!("Error processing {file}{message}"));
    let bytes = files::open(file)
        .and_then(bounded::read_to_end)
        // The file name appears twice: Java appends the message of the exception, which repeats it.
        .map_err(|error| invalid(&format!("{file} ({})", os_error_text(&error))))?;
    membership::from_file(&bytes).map_err(|error| invalid(&error.to_string()))
}
