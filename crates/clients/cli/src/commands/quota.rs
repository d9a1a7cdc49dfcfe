//! Commands for quotas: `setquota`, `listquota` and `delquota`. A quota is two znodes below
//! `/zookeeper/quota`, one with the limits and one with the usage. Clients create both, and servers
//! update the usage.

use super::{Arguments, Context, walk};
use crate::formats::failure::{CallError, Failure};
use crate::formats::path;
use crate::formats::text;
use crate::session::{ANY_VERSION, CallResult, NO_TTL, Session};
use oxkeeper_driver::Acl;
use oxkeeper_driver::client::CreateMode;
use oxkeeper_proto::ErrorCode;
use oxkeeper_proto::path::{QUOTA, SYSTEM};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

pub(super) const LIMITS: &str = "zookeeper_limits";
const STATISTICS: &str = "zookeeper_stats";

const COUNT: &str = "count";
const BYTES: &str = "bytes";
const HARD_COUNT: &str = "countHardLimit";
const HARD_BYTES: &str = "byteHardLimit";

/// The value of a limit that is not set.
const UNSET: i64 = -1;

/// Options of `setquota` and `delquota`, with the key of the limit that each concerns.
const OPTIONS: [(&str, &str); 4] =
    [("n", COUNT), ("b", BYTES), ("N", HARD_COUNT), ("B", HARD_BYTES)];

/// The content of a quota's znode: limits or usage.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct QuotaValues(BTreeMap<String, i64>);

impl QuotaValues {
    fn parse(data: &[u8]) -> Result<Self, Failure> {
        let text = text::data(data);
        let mut numbers = BTreeMap::new();
        for pair in text.split([',', ';']).filter(|pair| !pair.is_empty()) {
            let mut parts = pair.split('=');
            let key = parts.next().unwrap_or_default();
            let number = parts.next().filter(|number| !number.is_empty());
            let Some(number) = number else {
                return Err(Failure::uncaught(
                    "ArrayIndexOutOfBoundsException",
                    "Index 1 out of bounds for length 1",
                ));
            };
            let number = text::java_number(number, 10)
                .map_err(|error| Failure::refused(error.to_string()))?;
            numbers.insert(key.to_owned(), number);
        }
        Ok(Self(numbers))
    }

    fn of<const N: usize>(numbers: [(&str, i64); N]) -> Self {
        Self(numbers.into_iter().map(|(key, number)| (key.to_owned(), number)).collect())
    }

    fn get(&self, key: &str) -> i64 {
        self.0.get(key).copied().unwrap_or(UNSET)
    }

    fn set(&mut self, key: &str, number: i64) {
        self.0.insert(key.to_owned(), number);
    }

    /// Formats the znode's data so that all ZooKeeper versions can parse it. Older versions expect
    /// only `count` and `bytes`, so these come first. An extra `=` ends the value of `bytes` for
    /// those versions, and hides the hard limits that follow.
    fn text(&self) -> String {
        let rest: Vec<String> = self
            .0
            .iter()
            .filter(|(key, _)| ![COUNT, BYTES].contains(&key.as_str()))
            .map(|(key, n)| format!(";{key}={n}"))
            .collect();
        let stop = if rest.is_empty() { "" } else { "=" };
        format!("{COUNT}={},{BYTES}={}{stop}{}", self.get(COUNT), self.get(BYTES), rest.concat())
    }

    fn value(&self) -> Value {
        Value::Object(
            self.0
                .iter()
                .map(|(key, number)| (key.clone(), (*number).into()))
                .collect::<Map<_, _>>(),
        )
    }
}

/// Returns the path of the znode whose children hold the limits and usage of `path`.
fn quota_path(path: &str) -> String {
    format!("{QUOTA}{path}")
}

pub(super) fn set_quota(context: &Context<'_>, arguments: Arguments) -> Result<(), Failure> {
    let path = arguments.operand(1);
    let invalid = |message: &str| Err(Failure::refused(message));
    if path.starts_with(QUOTA) {
        return invalid("cannot set a quota under the path: /zookeeper/quota");
    }

    let mut limits = QuotaValues::of(OPTIONS.map(|(_, key)| (key, UNSET)));
    for (option, key) in OPTIONS {
        let Some(argument) = arguments.parsed.value(option) else { continue };
        let is_count = option.eq_ignore_ascii_case("n");
        let parsed = if is_count {
            text::java_number::<i32>(argument, 10).map(i64::from)
        } else {
            text::java_number::<i64>(argument, 10)
        };
        match parsed {
            Err(_) => {
                return invalid("NumberFormatException happens when parsing the option value");
            }
            Ok(number) if is_count && number <= 0 => {
                return invalid("the num quota must be greater than zero");
            }
            Ok(number) if number < 0 => {
                return invalid("the bytes quota must be greater than or equal to zero");
            }
            Ok(number) => limits.set(key, number),
        }
    }

    put_quota(context, path, &limits)
}

/// Creates the quota of a path, or merges the limits that are set in `wanted` into its quota.
fn put_quota(context: &Context<'_>, path: &str, wanted: &QuotaValues) -> Result<(), Failure> {
    let session = context.session;
    if session.call(path, |zk| zk.exists(path, false))?.is_none() {
        return Err(Failure::refused(format!("{path} does not exist.")));
    }
    refuse_quota_below(context, path)?;
    refuse_quota_above(context, path)?;
    let directory = create_quota_path(session, path)?;

    let limits_path = format!("{directory}/{LIMITS}");
    let statistics_path = format!("{directory}/{STATISTICS}");
    let read = |path: &str| {
        session
            .call(path, |zk| zk.get(path, false))
            .map_err(Failure::from)
            .and_then(|(data, _)| QuotaValues::parse(&data.unwrap_or_default()))
    };

    if session.call(&limits_path, |zk| zk.exists(&limits_path, false))?.is_none() {
        let create = |path: &str, numbers: &QuotaValues| {
            session.create(
                path,
                Some(numbers.text().as_bytes()),
                &Acl::open(),
                CreateMode::PERSISTENT,
                NO_TTL,
            )
        };
        create(&limits_path, wanted)?;
        create(&statistics_path, &QuotaValues::of([(COUNT, 0), (BYTES, 0)]))?;
        warn_if_exceeded(context, &read(&limits_path)?, &read(&statistics_path)?);
    } else {
        let mut limits = read(&limits_path)?;
        for (_, key) in OPTIONS {
            if wanted.get(key) > UNSET {
                limits.set(key, wanted.get(key));
            }
        }
        warn_if_exceeded(context, &limits, &read(&statistics_path)?);
        session.set(&limits_path, limits.text().as_bytes(), ANY_VERSION)?;
    }

    if context.console.is_json() {
        context.console.value(&json!({"path": path, "quota": read(&limits_path)?.value()}));
    }
    Ok(())
}

/// Creates the znode that holds the quota of a path, with its ancestors, and returns its path.
fn create_quota_path(session: &Session, path: &str) -> CallResult<String> {
    let create_if_missing = |path: &str| {
        let created = session.create(path, None, &Acl::open(), CreateMode::PERSISTENT, NO_TTL);
        match created {
            Err(error) if !error.is(ErrorCode::NODE_EXISTS) => Err(error),
            _ => Ok(()),
        }
    };

    if session.call(QUOTA, |zk| zk.exists(QUOTA, false))?.is_none() {
        create_if_missing(SYSTEM)?;
        create_if_missing(QUOTA)?;
    }

    let mut at = QUOTA.to_owned();
    for name in text::java_split(path, '/').into_iter().skip(1) {
        at = format!("{at}/{name}");
        if session.call(&at, |zk| zk.exists(&at, false))?.is_none() {
            create_if_missing(&at)?;
        }
    }
    Ok(at)
}

/// Warns if the usage exceeds a new limit already.
fn warn_if_exceeded(context: &Context<'_>, limits: &QuotaValues, usage: &QuotaValues) {
    for (soft, hard, name, usage) in [
        (COUNT, HARD_COUNT, "count", usage.get(COUNT)),
        (BYTES, HARD_BYTES, "bytes", usage.get(BYTES)),
    ] {
        if [soft, hard].iter().any(|key| limits.get(key) > UNSET && limits.get(key) < usage) {
            let text = format!(
                "[Warning]: the {name} quota you create is less than the existing {name}:{usage}"
            );
            if context.console.is_json() {
                context.console.error(&text)
            } else {
                context.console.line(&text)
            }
        }
    }
}

/// Fails if a descendant of `path` has a quota.
fn refuse_quota_below(context: &Context<'_>, path: &str) -> Result<(), Failure> {
    let directory = quota_path(path);
    path::validate(&directory, false).map_err(CallError::Path)?;
    if context.session.call(&directory, |zk| zk.exists(&directory, false))?.is_none() {
        return Ok(());
    }

    walk::visit(context.session, &directory, walk::Leaves::Skip, &mut |quota| match context
        .session
        .call(quota, |zk| zk.children(quota, false))
    {
        Ok((children, _)) if quota != directory && children.iter().any(|child| child == LIMITS) => {
            Err(Failure::refused(format!(
                "{path} has a child {} which has a quota",
                quota.strip_prefix(QUOTA).unwrap_or(quota)
            )))
        }
        Err(error) if !error.is(ErrorCode::NO_NODE) => Err(error.into()),
        _ => Ok(()),
    })
}

/// Fails if an ancestor of `path` has a quota.
fn refuse_quota_above(context: &Context<'_>, path: &str) -> Result<(), Failure> {
    let names = text::java_split(path, '/');
    let mut above = String::new();
    for name in names.iter().take(names.len().saturating_sub(1)).skip(1) {
        above = format!("{above}/{name}");
        let quota_above = quota_path(&above);
        match context.session.call(&quota_above, |zk| zk.children(&quota_above, false)) {
            Err(error) if error.is(ErrorCode::NO_NODE) => return Ok(()),
            Err(error) => return Err(error.into()),
            Ok((children, _)) if children.is_empty() => return Ok(()),
            Ok((children, _)) if above != path && children.iter().any(|child| child == LIMITS) => {
                return Err(Failure::refused(format!(
                    "{path} has a parent {above} which has a quota"
                )));
            }
            Ok(_) => {}
        }
    }
    Ok(())
}

pub(super) fn list_quota(context: &Context<'_>, arguments: Arguments) -> Result<(), Failure> {
    let path = arguments.operand(1);
    let limits_path = format!("{}/{LIMITS}", quota_path(path));
    context.console.error(&format!("absolute path is {limits_path}"));

    let read = |path: &str| match context.session.call(path, |zk| zk.get(path, false)) {
        Ok((data, _)) => QuotaValues::parse(&data.unwrap_or_default()).map(Some),
        Err(error) if error.is(ErrorCode::NO_NODE) => Ok(None),
        Err(error) => Err(error.into()),
    };
    let both = match read(&limits_path)? {
        Some(limits) => {
            read(&format!("{}/{STATISTICS}", quota_path(path)))?.map(|usage| (limits, usage))
        }
        None => None,
    };

    let Some((limits, usage)) = both else {
        context.console.error(&format!("quota for {path} does not exist."));
        return Ok(());
    };
    context.print_result(
        || {
            format!(
                "Output quota for {path} {}\nOutput stat for {path} {}",
                limits.text(),
                usage.text()
            )
        },
        || json!({"path": path, "quota": limits.value(), "stat": usage.value()}),
    );
    Ok(())
}

pub(super) fn delete_quota(context: &Context<'_>, arguments: Arguments) -> Result<(), Failure> {
    let path = arguments.operand(1);
    match remove_quota(context, path, &arguments) {
        Err(Failure::Refused { error: Some((ErrorCode::NO_NODE, _)), .. }) => {
            context.console.error(&format!("quota for {path} does not exist."));
            Ok(())
        }
        other => other,
    }
}

/// Unsets the limits that the options select. Without options, deletes the whole quota.
fn remove_quota(context: &Context<'_>, path: &str, arguments: &Arguments) -> Result<(), Failure> {
    let session = context.session;
    let directory = quota_path(path);
    let limits_path = format!("{directory}/{LIMITS}");
    if session.call(&limits_path, |zk| zk.exists(&limits_path, false))?.is_none() {
        context.console.line(&format!("Quota does not exist for {path}"));
        return Ok(());
    }

    let (data, _) = session.call(&limits_path, |zk| zk.get(&limits_path, false))?;
    let mut limits = QuotaValues::parse(&data.unwrap_or_default())?;
    let chosen: Vec<&str> = OPTIONS
        .iter()
        .filter(|(option, _)| arguments.parsed.has(option))
        .map(|(_, key)| *key)
        .collect();
    if !chosen.is_empty() {
        for key in chosen {
            limits.set(key, UNSET);
        }
        session.set(&limits_path, limits.text().as_bytes(), ANY_VERSION)?;
        return Ok(());
    }

    for child in session.call(&directory, |zk| zk.children(&directory, false))?.0 {
        session.delete(&format!("{directory}/{child}"), ANY_VERSION)?;
    }

    // Delete parents that have become empty.
    let mut at = directory.as_str();
    while at != QUOTA && session.call(at, |zk| zk.children(at, false))?.0.is_empty() {
        session.delete(at, ANY_VERSION)?;
        at = at.rsplit_once('/').map_or(QUOTA, |(parent, _)| parent);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quota_format_matches_zookeeper() {
        for (text, again) in [
            ("count=3,bytes=-1", "count=3,bytes=-1"),
            (
                "count=3,bytes=9=;countHardLimit=4;byteHardLimit=5",
                "count=3,bytes=9=;byteHardLimit=5;countHardLimit=4",
            ),
            ("bytes=9", "count=-1,bytes=9"),
            ("", "count=-1,bytes=-1"),
        ] {
            assert_eq!(
                QuotaValues::parse(text.as_bytes()).map(|numbers| numbers.text()),
                Ok(again.to_owned())
            );
        }
        assert_eq!(
            QuotaValues::parse(b"count=x"),
            Err(Failure::refused("For input string: \"x\""))
        );
        assert!(matches!(QuotaValues::parse(b"count"), Err(Failure::Uncaught(_))));
    }
}
