//! Commands that write: `create`, `set`, `delete`, `deleteall` and `close`.

use super::{Arguments, Context, walk};
use crate::failure::{CallError, Failure};
use crate::{path, text};
use oxkeeper_driver::client::reply::{self, MultiResult};
use oxkeeper_driver::client::{CreateMode, MultiOp, Operation, wire_text};
use oxkeeper_driver::{Acl, Pending};
use oxkeeper_java_text::os_error_text;
use oxkeeper_proto::ErrorCode;
use serde_json::json;
use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Read};

/// The longest time to live, milliseconds (40 bits).
const MAX_TTL_MS: i64 = 0xff_ffff_ffff;
/// The most that `set` reads from a file, which may be endless.
const MAX_FILE_BYTES: u64 = 128 << 20;

pub(super) fn create(context: &Context<'_>, arguments: Arguments) -> Result<(), Failure> {
    let options = &arguments.parsed;
    let (is_ephemeral, is_sequential, is_container) =
        (options.has("e"), options.has("s"), options.has("c"));
    if is_container && (is_ephemeral || is_sequential) {
        return Err(Failure::refused(
            "-c cannot be combined with -s or -e. Containers cannot be ephemeral or sequential.",
        ));
    }
    let ttl_ms: Option<i64> = options
        .value("t")
        .map(|ttl| text::java_number(ttl, 10))
        .transpose()
        .map_err(|_| Failure::refused("-t argument must be a long value"))?;
    if ttl_ms.is_some() && is_ephemeral {
        return Err(Failure::refused("TTLs cannot be used with Ephemeral znodes"));
    }
    if ttl_ms.is_some() && is_container {
        return Err(Failure::refused("TTLs cannot be used with Container znodes"));
    }
    if ttl_ms.is_some_and(|ttl_ms| !(1..=MAX_TTL_MS).contains(&ttl_ms)) {
        return Err(Failure::refused(format!(
            "ttl must be positive and cannot be larger than: {MAX_TTL_MS}"
        )));
    }
    let mode = match (is_ephemeral, is_sequential, is_container, ttl_ms.is_some()) {
        (true, true, _, _) => CreateMode::EPHEMERAL_SEQUENTIAL,
        (true, false, _, _) => CreateMode::EPHEMERAL,
        (false, true, _, true) => CreateMode::PERSISTENT_SEQUENTIAL_WITH_TTL,
        (false, true, _, false) => CreateMode::PERSISTENT_SEQUENTIAL,
        (false, false, true, _) => CreateMode::CONTAINER,
        (false, false, false, true) => CreateMode::PERSISTENT_WITH_TTL,
        (false, false, false, false) => CreateMode::PERSISTENT,
    };
    let data = options.operands.get(2).map(String::as_bytes);
    let acl = match options.operands.get(3) {
        Some(acl) => super::acl::parse(context, acl),
        None => Acl::open(),
    };
    let created = context
        .session
        .create(arguments.operand(1), data, &acl, mode, ttl_ms.unwrap_or(-1))
        .inspect_err(|error| {
            if error.is(ErrorCode::EPHEMERAL_ON_LOCAL_SESSION) {
                context.console.error("Unable to create ephemeral node on a local session");
            } else if error.is(ErrorCode::INVALID_ACL) {
                context.console.error(&error.text());
            }
        })?;
    if context.console.is_json {
        context.console.value(&json!({"created": created}));
    } else {
        context.console.error(&format!("Created {created}"));
    }
    Ok(())
}

pub(super) fn set(context: &Context<'_>, arguments: Arguments) -> Result<(), Failure> {
    let (path, is_base64) = (arguments.operand(1), arguments.parsed.has("b"));
    let file = arguments.switch_value("file");
    let data = match file {
        Some(_) if arguments.parsed.operands.len() > 2 => {
            return Err(Failure::refused("set takes data or --file, not both"));
        }
        // Programs break base64 into lines.
        Some(file) if is_base64 => {
            decode_base64(&text::data(&read_data(file)?).split_whitespace().collect::<String>())?
        }
        Some(file) => read_data(file)?,
        None if is_base64 => decode_base64(arguments.operand(2))?,
        None => arguments.operand(2).as_bytes().to_vec(),
    };
    let version = text::version(arguments.parsed.value("v"))?;
    // Without --file the message stays zkCli's.
    let explained = |error| Failure::from(error).with_size_hint(file.map_or(0, |_| data.len()));
    let stat =
        context.session.call(path, |zk| zk.set(path, Some(&data), version)).map_err(explained)?;
    if context.console.is_json {
        context.console.value(&context.object(json!({"path": path}), Some(&stat)));
    } else if arguments.parsed.has("s") {
        context.console.line(&context.stat_text(&stat));
    }
    Ok(())
}

/// Reads a file, or standard input for `-`, unchanged.
fn read_data(name: &str) -> Result<Vec<u8>, Failure> {
    let mut data = Vec::new();
    let mut read = |source: &mut dyn Read| source.take(MAX_FILE_BYTES + 1).read_to_end(&mut data);
    let done = match name {
        "-" => read(&mut io::stdin()),
        _ => File::open(name).and_then(|mut file| read(&mut file)),
    };
    match done {
        Err(error) => {
            Err(Failure::refused(format!("Cannot read {name}: {}", os_error_text(&error))))
        }
        Ok(length) if length as u64 > MAX_FILE_BYTES => Err(Failure::refused(format!(
            "{name} is too large for a znode: over {} MiB",
            MAX_FILE_BYTES >> 20
        ))),
        Ok(_) => Ok(data),
    }
}

/// Decodes base64 as Java's basic decoder does, without requiring padding, and with its messages.
fn decode_base64(text: &str) -> Result<Vec<u8>, Failure> {
    let invalid = |message: String| Err(Failure::uncaught("IllegalArgumentException", &message));
    const ENDING: &str = "Input byte array has wrong 4-byte ending unit";
    // Java encodes the text in Latin-1, with question marks for other characters.
    let source: Vec<u8> = text.chars().map(|c| u8::try_from(c).unwrap_or(b'?')).collect();
    if source.len() == 1 {
        return invalid("Input byte[] should at least have 2 bytes for base64 bytes".to_owned());
    }
    let (mut decoded, mut bits, mut count) = (Vec::with_capacity(source.len() * 3 / 4), 0u32, 0);
    let mut at = 0;
    while at < source.len() {
        let byte = source[at];
        at += 1;
        let digit = match byte {
            b'A'..=b'Z' => byte - b'A',
            b'a'..=b'z' => byte - b'a' + 26,
            b'0'..=b'9' => byte - b'0' + 52,
            b'+' => 62,
            b'/' => 63,
            b'=' => {
                let is_second_missing = count == 2 && source.get(at) != Some(&b'=');
                if count == 0 || is_second_missing {
                    return invalid(ENDING.to_owned());
                }
                at += usize::from(count == 2);
                break;
            }
            _ => return invalid(format!("Illegal base64 character {}", signed_hex(byte))),
        };
        bits = bits << 6 | u32::from(digit);
        count += 1;
        if count == 4 {
            decoded.extend_from_slice(&bits.to_be_bytes()[1..]);
            (bits, count) = (0, 0);
        }
    }
    match count {
        1 => return invalid("Last unit does not have enough valid bits".to_owned()),
        2 => decoded.push((bits >> 4) as u8),
        3 => decoded.extend_from_slice(&(bits >> 2).to_be_bytes()[2..]),
        _ => {}
    }
    if at < source.len() {
        return invalid(format!("Input byte array has incorrect ending byte at {at}"));
    }
    Ok(decoded)
}

/// Formats a byte as Java does, with a sign.
fn signed_hex(byte: u8) -> String {
    let signed = byte as i8;
    format!("{}{:x}", if signed < 0 { "-" } else { "" }, signed.unsigned_abs())
}

pub(super) fn delete(context: &Context<'_>, arguments: Arguments) -> Result<(), Failure> {
    if arguments.parsed.operands.len() > 2 {
        let advice = "'delete path [version]' has been deprecated. Please use 'delete [-v \
                      version] path' instead.";
        context.console.error(advice);
    }
    let version = text::version(arguments.parsed.value("v"))?;
    let path = arguments.operand(1);
    context.session.delete(path, version)?;
    if context.console.is_json {
        context.console.value(&json!({"deleted": path}));
    }
    Ok(())
}

/// Number of multis in flight.
const BATCHES_IN_FLIGHT: usize = 10;

pub(super) fn delete_all(context: &Context<'_>, arguments: Arguments) -> Result<(), Failure> {
    let batch_size: i32 = arguments.parsed.value("b").map_or(Ok(1000), |size| {
        text::java_number(size, 10)
            .map_err(|_| Failure::refused("-b argument must be an int value"))
    })?;
    let root = arguments.operand(1);
    path::validate(root, false).map_err(CallError::Path)?;
    let mut paths = walk::breadth_first(context.session, root)?;
    let count = paths.len();
    // Children are deleted before their parents.
    paths.reverse();
    let is_complete = match usize::try_from(batch_size) {
        Ok(batch_size) if batch_size > 0 => delete_in_batches(context, &paths, batch_size),
        _ => {
            for path in &paths {
                context.session.delete(path, -1)?;
            }
            true
        }
    };
    if !is_complete {
        context.console.error("Failed to delete some node(s) in the subtree!");
    }
    if context.console.is_json {
        context.console.value(&json!({"deleted": root, "count": count, "complete": is_complete}));
    }
    Ok(())
}

/// Deletes znodes with several multis at a time, and returns whether all were deleted. After a
/// failure no further multi is sent.
fn delete_in_batches(context: &Context<'_>, paths: &[String], batch_size: usize) -> bool {
    let mut in_flight: VecDeque<Pending> = VecDeque::new();
    let mut is_complete = true;
    for batch in paths.chunks(batch_size) {
        if in_flight.len() == BATCHES_IN_FLIGHT {
            is_complete &= in_flight.pop_front().is_none_or(is_done);
        }
        if !is_complete {
            break;
        }
        let encoded: Vec<_> = batch.iter().map(|path| wire_text(path)).collect();
        let operations: Vec<MultiOp<'_>> =
            encoded.iter().map(|path| MultiOp::Delete { path, version: -1 }).collect();
        match context.session.send(&Operation::Multi(&operations), &batch[0]) {
            Ok(pending) => in_flight.push_back(pending),
            Err(_) => is_complete = false,
        }
    }
    in_flight.into_iter().fold(is_complete, |is_complete, pending| is_done(pending) && is_complete)
}

/// Waits for a multi, and returns whether it has succeeded.
fn is_done(batch: Pending) -> bool {
    let Ok(body) = batch.wait() else { return false };
    reply::multi(&body)
        .is_ok_and(|results| !results.iter().any(|result| matches!(result, MultiResult::Error(_))))
}

pub(super) fn close(context: &Context<'_>, _: Arguments) -> Result<(), Failure> {
    context.session.close();
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn base64_is_decoded_as_java_decodes() {
        for (text, bytes) in [
            ("", &b""[..]),
            ("aGVsbG8gd29ybGQ=", b"hello world"),
            ("aGVsbG8", b"hello"),
            ("aGVsbA==", b"hell"),
            ("aGVsbA", b"hell"),
            ("/+8=", b"\xff\xef"),
            // Bits that are left over do not matter.
            ("aGVsbB==", b"hell"),
        ] {
            assert_eq!(decode_base64(text).as_deref(), Ok(bytes), "{text}");
        }
        for (text, message) in [
            ("!", "Input byte[] should at least have 2 bytes for base64 bytes"),
            ("ab!d", "Illegal base64 character 21"),
            ("abü", "Illegal base64 character -4"),
            ("abcde", "Last unit does not have enough valid bits"),
            ("a=bc", "Last unit does not have enough valid bits"),
            ("ab=c", "Input byte array has wrong 4-byte ending unit"),
            ("=abc", "Input byte array has wrong 4-byte ending unit"),
            ("abc=d", "Input byte array has incorrect ending byte at 4"),
        ] {
            assert_eq!(
                decode_base64(text),
                Err(Failure::uncaught("IllegalArgumentException", message)),
                "{text}"
            );
        }
    }
}
