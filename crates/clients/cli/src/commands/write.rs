//! Commands that write: `create`, `set`, `delete` and `close`.

use super::{Arguments, Context};
use crate::formats::failure::Failure;
use crate::formats::text;
use crate::session::{CallResult, NO_TTL, Session};
use crate::terminal::files;
use oxkeeper_driver::Acl;
use oxkeeper_driver::client::CreateMode;
use oxkeeper_java_text::commons_cli::Parsed;
use oxkeeper_java_text::os_error_text;
use oxkeeper_proto::ErrorCode;
use oxkeeper_proto::owner::TTL_MASK as MAX_TTL_MS;
use serde_json::json;
use std::io::Read;

/// The limit on what `set --file` reads, because a file such as `/dev/zero` never ends.
const MAX_FILE_BYTES: u64 = 128 << 20;

pub(super) fn create(context: &Context<'_>, arguments: Arguments) -> Result<(), Failure> {
    let options = &arguments.parsed;
    let (mode, ttl_ms) = create_mode(options)?;
    let data = options.operands.get(2).map(String::as_bytes);
    let acl = match options.operands.get(3) {
        Some(acl) => super::acl::parse(context, acl),
        None => Acl::open(),
    };

    let path = arguments.operand(1);
    let create = || context.session.create(path, data, &acl, mode, ttl_ms.unwrap_or(NO_TTL));
    let mut result = create();
    if options.has("p") && result.as_ref().is_err_and(|error| error.is(ErrorCode::NO_NODE)) {
        let explicit_acl = options.operands.get(3).map(|_| acl.as_slice());
        result = create_parents(context.session, path, explicit_acl).and_then(|()| create());
    }
    let created = result.map_err(|error| {
        if error.is(ErrorCode::EPHEMERAL_ON_LOCAL_SESSION) {
            context.console.error("Unable to create ephemeral node on a local session");
        } else if error.is(ErrorCode::INVALID_ACL) {
            context.console.error(&error.text());
        }
        super::acl::failure(error, arguments.operand(3))
    })?;

    if context.console.is_json() {
        context.console.value(&json!({"created": created}));
    } else {
        context.console.error(&format!("Created {created}"));
    }
    Ok(())
}

/// Returns the mode and the TTL that the options of `create` select.
fn create_mode(options: &Parsed) -> Result<(CreateMode, Option<i64>), Failure> {
    let is_ephemeral = options.has("e");
    let is_sequential = options.has("s");
    let is_container = options.has("c");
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
    Ok((mode, ttl_ms))
}

/// Creates the missing ancestors of a path. With an explicit ACL they inherit that of the nearest
/// ancestor, because an open parent would let anyone replace the protected znode.
fn create_parents(session: &Session, path: &str, explicit_acl: Option<&[Acl]>) -> CallResult<()> {
    let Some(explicit_acl) = explicit_acl else {
        return create_parents_with(session, path, &Acl::open());
    };

    let inherited = nearest_acl(session, path)?;
    match create_parents_with(session, path, inherited.as_deref().unwrap_or(explicit_acl)) {
        // The ancestor's ACL may have a scheme that the server no longer accepts.
        Err(error) if error.is(ErrorCode::INVALID_ACL) && inherited.is_some() => {
            create_parents_with(session, path, explicit_acl)
        }
        result => result,
    }
}

/// Returns the ACL of the nearest existing ancestor, unless it is unreadable or masked.
fn nearest_acl(session: &Session, path: &str) -> CallResult<Option<Vec<Acl>>> {
    for (end, _) in path.rmatch_indices('/') {
        let ancestor = &path[..end.max(1)];
        match session.call(ancestor, |zk| zk.get_acl(ancestor)) {
            Ok((acl, _)) if acl.iter().any(crate::formats::acl::is_masked) => break,
            Ok((acl, _)) => return Ok(Some(acl)),
            Err(error) if error.is(ErrorCode::NO_NODE) => {}
            Err(error) if error.is(ErrorCode::NO_AUTH) => break,
            Err(error) => return Err(error),
        }
    }
    Ok(None)
}

/// Creates the missing ancestors of a path with this ACL. It tries the deepest ancestor first and
/// stops at the first that exists, because creating a higher ancestor that exists may fail with
/// `NoAuth` instead of `NodeExists`.
fn create_parents_with(session: &Session, path: &str, acl: &[Acl]) -> CallResult<()> {
    let create = |parent| match session.create(parent, None, acl, CreateMode::PERSISTENT, NO_TTL) {
        Err(error) if !error.is(ErrorCode::NODE_EXISTS) => Err(error),
        _ => Ok(()),
    };

    let mut missing = Vec::new();
    for (end, _) in path.rmatch_indices('/').filter(|(end, _)| *end > 0) {
        match create(&path[..end]) {
            Ok(()) => break,
            Err(error) if error.is(ErrorCode::NO_NODE) => missing.push(&path[..end]),
            Err(error) => return Err(error),
        }
    }
    missing.into_iter().rev().try_for_each(create)
}

pub(super) fn set(context: &Context<'_>, arguments: Arguments) -> Result<(), Failure> {
    let path = arguments.operand(1);
    let is_base64 = arguments.parsed.has("b");
    let file = arguments.switch_value("file");
    let data = match file {
        Some(_) if arguments.parsed.operands.len() > 2 => {
            return Err(Failure::refused("set takes data or --file, not both"));
        }
        // Tools such as `base64` wrap their output into lines.
        Some(file) if is_base64 => {
            decode_base64(&text::data(&read_data(file)?).split_whitespace().collect::<String>())?
        }
        Some(file) => read_data(file)?,
        None if is_base64 => decode_base64(arguments.operand(2))?,
        None => arguments.operand(2).as_bytes().to_vec(),
    };
    let version = arguments.version()?;

    // Only `--file` adds the size hint, so that the message otherwise equals zkCli's.
    let hinted_bytes = if file.is_some() { data.len() } else { 0 };
    let explained = |error| Failure::from(error).with_size_hint(hinted_bytes);
    let stat = context.session.set(path, &data, version).map_err(explained)?;

    if context.console.is_json() {
        context.console.value(&context.object(json!({"path": path}), Some(&stat)));
    } else if arguments.parsed.has("s") {
        context.console.line(&context.stat_text(&stat));
    }
    Ok(())
}

/// Reads a file, or standard input for `-`, unchanged.
fn read_data(name: &str) -> Result<Vec<u8>, Failure> {
    let mut data = Vec::new();
    let done = files::open_input(name)
        .and_then(|source| source.take(MAX_FILE_BYTES + 1).read_to_end(&mut data));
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
    const ENDING: &str = "Input byte array has wrong 4-byte ending unit";
    let invalid = |message: String| Err(Failure::uncaught("IllegalArgumentException", &message));

    // Java encodes the text in Latin-1, with question marks for other characters.
    let source: Vec<u8> = text.chars().map(|c| u8::try_from(c).unwrap_or(b'?')).collect();
    if source.len() == 1 {
        return invalid("Input byte[] should at least have 2 bytes for base64 bytes".to_owned());
    }

    let mut decoded = Vec::with_capacity(source.len() * 3 / 4);
    let mut bits = 0u32;
    // The digits of the current group of four, which `bits` holds.
    let mut count = 0;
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
            bits = 0;
            count = 0;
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

    let version = arguments.version()?;
    let path = arguments.operand(1);
    context.session.delete(path, version)?;
    if context.console.is_json() {
        context.console.value(&json!({"deleted": path}));
    }
    Ok(())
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
