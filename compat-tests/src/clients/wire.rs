//! Encodes and decodes the client protocol independently of the crates under test, so that a
//! mistake in their codec cannot hide behind the same mistake here. Replies are rendered as text
//! that keeps every byte except those that `mask` replaces.

use crate::clients::mask::Masks;

/// Operation codes of ZooKeeper 3.9 (ZooDefs.OpCode).
pub mod op {
    pub const CREATE: i32 = 1;
    pub const DELETE: i32 = 2;
    pub const EXISTS: i32 = 3;
    pub const DATA: i32 = 4;
    pub const SET_DATA: i32 = 5;
    pub const ACL: i32 = 6;
    pub const SET_ACL: i32 = 7;
    pub const CHILDREN: i32 = 8;
    pub const SYNC: i32 = 9;
    pub const PING: i32 = 11;
    pub const CHILDREN2: i32 = 12;
    pub const CHECK: i32 = 13;
    pub const MULTI: i32 = 14;
    pub const CREATE2: i32 = 15;
    pub const RECONFIG: i32 = 16;
    pub const CHECK_WATCHES: i32 = 17;
    pub const REMOVE_WATCHES: i32 = 18;
    pub const CREATE_CONTAINER: i32 = 19;
    pub const DELETE_CONTAINER: i32 = 20;
    pub const CREATE_TTL: i32 = 21;
    pub const MULTI_READ: i32 = 22;
    pub const AUTH: i32 = 100;
    pub const SET_WATCHES: i32 = 101;
    pub const SASL: i32 = 102;
    pub const EPHEMERALS: i32 = 103;
    pub const ALL_CHILDREN_NUMBER: i32 = 104;
    pub const SET_WATCHES2: i32 = 105;
    pub const ADD_WATCH: i32 = 106;
    pub const WHO_AM_I: i32 = 107;
    pub const CREATE_SESSION: i32 = -10;
    pub const CLOSE_SESSION: i32 = -11;
}

/// Returns the name of an operation code.
pub fn op_name(code: i32) -> String {
    match code {
        op::CREATE => "create",
        op::DELETE => "delete",
        op::EXISTS => "exists",
        op::DATA => "getData",
        op::SET_DATA => "setData",
        op::ACL => "getACL",
        op::SET_ACL => "setACL",
        op::CHILDREN => "getChildren",
        op::SYNC => "sync",
        op::PING => "ping",
        op::CHILDREN2 => "getChildren2",
        op::CHECK => "check",
        op::MULTI => "multi",
        op::CREATE2 => "create2",
        op::RECONFIG => "reconfig",
        op::CHECK_WATCHES => "checkWatches",
        op::REMOVE_WATCHES => "removeWatches",
        op::CREATE_CONTAINER => "createContainer",
        op::DELETE_CONTAINER => "deleteContainer",
        op::CREATE_TTL => "createTTL",
        op::MULTI_READ => "multiRead",
        op::AUTH => "auth",
        op::SET_WATCHES => "setWatches",
        op::SASL => "sasl",
        op::EPHEMERALS => "getEphemerals",
        op::ALL_CHILDREN_NUMBER => "getAllChildrenNumber",
        op::SET_WATCHES2 => "setWatches2",
        op::ADD_WATCH => "addWatch",
        op::WHO_AM_I => "whoAmI",
        op::CREATE_SESSION => "createSession",
        op::CLOSE_SESSION => "closeSession",
        other => return format!("op{other}"),
    }
    .to_owned()
}

/// Encodes jute records field by field.
#[derive(Default, Clone)]
pub struct Writer {
    pub bytes: Vec<u8>,
}

impl Writer {
    pub fn new() -> Writer {
        Writer::default()
    }

    pub fn byte(mut self, value: u8) -> Writer {
        self.bytes.push(value);
        self
    }

    pub fn boolean(self, value: bool) -> Writer {
        self.byte(u8::from(value))
    }

    pub fn int(mut self, value: i32) -> Writer {
        self.bytes.extend_from_slice(&value.to_be_bytes());
        self
    }

    pub fn long(mut self, value: i64) -> Writer {
        self.bytes.extend_from_slice(&value.to_be_bytes());
        self
    }

    /// Appends a string or buffer, which are both a length and bytes; `None` has the length -1.
    pub fn buffer(self, value: Option<&[u8]>) -> Writer {
        match value {
            None => self.int(-1),
            Some(bytes) => {
                let mut this = self.int(i32::try_from(bytes.len()).expect("short test data"));
                this.bytes.extend_from_slice(bytes);
                this
            }
        }
    }

    pub fn string(self, value: &str) -> Writer {
        self.buffer(Some(value.as_bytes()))
    }

    pub fn strings(self, values: &[&str]) -> Writer {
        let this = self.int(values.len() as i32);
        values.iter().fold(this, |writer, value| writer.string(value))
    }

    pub fn acls(self, acls: &[Acl]) -> Writer {
        let this = self.int(acls.len() as i32);
        acls.iter().fold(this, |writer, acl| {
            writer.int(acl.permissions).string(&acl.scheme).string(&acl.id)
        })
    }

    pub fn raw(mut self, bytes: &[u8]) -> Writer {
        self.bytes.extend_from_slice(bytes);
        self
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acl {
    pub permissions: i32,
    pub scheme: String,
    pub id: String,
}

pub fn acl(permissions: i32, scheme: &str, id: &str) -> Acl {
    Acl { permissions, scheme: scheme.to_owned(), id: id.to_owned() }
}

/// The ACL that grants everything to everyone.
pub fn open() -> Vec<Acl> {
    vec![acl(31, "world", "anyone")]
}

/// A request without its xid.
#[derive(Clone)]
pub struct Request {
    pub op: i32,
    /// The arguments as text, for transcripts.
    pub label: String,
    pub body: Vec<u8>,
    /// Operation and flag of each part of a multi, for the table of reached cases.
    pub parts: Vec<(i32, i32)>,
    /// Create flag, watch flag, watch mode or watcher type; -1 where the operation has none.
    pub flag: i32,
}

impl std::fmt::Debug for Request {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{} {}", op_name(self.op), self.label)
    }
}

impl Request {
    /// Creates a request with a given body.
    pub fn raw(op: i32, label: impl Into<String>, body: Writer) -> Request {
        Request { op, label: label.into(), body: body.bytes, parts: Vec::new(), flag: -1 }
    }

    /// Encodes the request as a frame with its length.
    pub fn frame(&self, xid: i32) -> Vec<u8> {
        let payload = Writer::new().int(xid).int(self.op).raw(&self.body).bytes;
        frame(&payload)
    }
}

/// Prefixes a payload with its length.
pub fn frame(payload: &[u8]) -> Vec<u8> {
    Writer::new().buffer(Some(payload)).bytes
}

/// Constructors of well-formed requests, named after their operations.
pub mod request {
    use crate::clients::wire::{Acl, Request, Writer, op, op_name, open};

    /// create, create2 and createContainer, which differ by `code` only.
    pub fn create_as(
        code: i32,
        path: &str,
        data: Option<&[u8]>,
        acls: &[Acl],
        flags: i32,
    ) -> Request {
        let body = Writer::new().string(path).buffer(data).acls(acls).int(flags);
        let label = format!("{path:?} {:?} {} flags {flags}", data.map(show), show_acls(acls));
        Request { flag: flags, ..Request::raw(code, label, body) }
    }

    pub fn create(path: &str, data: &str) -> Request {
        create_as(op::CREATE, path, Some(data.as_bytes()), &open(), 0)
    }

    pub fn create_flags(path: &str, flags: i32) -> Request {
        create_as(op::CREATE, path, Some(b"d"), &open(), flags)
    }

    pub fn create_acl(path: &str, acls: &[Acl]) -> Request {
        create_as(op::CREATE, path, Some(b"d"), acls, 0)
    }

    pub fn create2(path: &str, data: &str) -> Request {
        create_as(op::CREATE2, path, Some(data.as_bytes()), &open(), 0)
    }

    pub fn create_ttl(path: &str, acls: &[Acl], flags: i32, ttl_ms: i64) -> Request {
        let body = Writer::new().string(path).buffer(Some(b"t")).acls(acls).int(flags).long(ttl_ms);
        let label = format!("{path:?} {} flags {flags} ttl {ttl_ms}", show_acls(acls));
        Request { flag: flags, ..Request::raw(op::CREATE_TTL, label, body) }
    }

    pub fn delete(path: &str, version: i32) -> Request {
        let body = Writer::new().string(path).int(version);
        Request::raw(op::DELETE, format!("{path:?} v{version}"), body)
    }

    pub fn check(path: &str, version: i32) -> Request {
        Request { op: op::CHECK, ..delete(path, version) }
    }

    pub fn set_data(path: &str, data: Option<&[u8]>, version: i32) -> Request {
        let body = Writer::new().string(path).buffer(data).int(version);
        Request::raw(op::SET_DATA, format!("{path:?} {:?} v{version}", data.map(show)), body)
    }

    pub fn set_acl(path: &str, acls: &[Acl], version: i32) -> Request {
        let body = Writer::new().string(path).acls(acls).int(version);
        Request::raw(op::SET_ACL, format!("{path:?} {} v{version}", show_acls(acls)), body)
    }

    /// exists, getData, getChildren or getChildren2: a path and the watch flag.
    pub fn read(code: i32, path: &str, watch: bool) -> Request {
        let body = Writer::new().string(path).boolean(watch);
        let mark = if watch { " watch" } else { "" };
        Request { flag: i32::from(watch), ..Request::raw(code, format!("{path:?}{mark}"), body) }
    }

    /// getACL, sync, getEphemerals, getAllChildrenNumber or deleteContainer: a path.
    pub fn path(code: i32, path: &str) -> Request {
        Request::raw(code, format!("{path:?}"), Writer::new().string(path))
    }

    pub fn add_watch(path: &str, mode: i32) -> Request {
        let body = Writer::new().string(path).int(mode);
        Request { flag: mode, ..Request::raw(op::ADD_WATCH, format!("{path:?} mode {mode}"), body) }
    }

    /// checkWatches or removeWatches.
    pub fn watches(code: i32, path: &str, kind: i32) -> Request {
        let body = Writer::new().string(path).int(kind);
        Request { flag: kind, ..Request::raw(code, format!("{path:?} type {kind}"), body) }
    }

    /// setWatches (three lists) or setWatches2 (five).
    pub fn set_watches(relative_zxid: i64, lists: &[&[&str]]) -> Request {
        let code = if lists.len() == 3 { op::SET_WATCHES } else { op::SET_WATCHES2 };
        let body = lists
            .iter()
            .fold(Writer::new().long(relative_zxid), |writer, list| writer.strings(list));
        Request::raw(code, format!("{lists:?}"), body)
    }

    pub fn auth(scheme: &str, data: &[u8]) -> Request {
        let body = Writer::new().int(0).string(scheme).buffer(Some(data));
        Request::raw(op::AUTH, format!("{scheme} {:?}", show(data)), body)
    }

    pub fn reconfig(
        joining: Option<&str>,
        leaving: Option<&str>,
        members: Option<&str>,
        version: i64,
    ) -> Request {
        let string = |writer: Writer, value: Option<&str>| writer.buffer(value.map(str::as_bytes));
        let body =
            [joining, leaving, members].into_iter().fold(Writer::new(), string).long(version);
        Request::raw(op::RECONFIG, format!("{joining:?} {leaving:?} {members:?} {version}"), body)
    }

    pub fn ping() -> Request {
        Request::raw(op::PING, "", Writer::new())
    }

    /// An operation without a record.
    pub fn without_body(code: i32) -> Request {
        Request::raw(code, "", Writer::new())
    }

    /// multi or multiRead.
    pub fn multi(code: i32, parts: &[Request]) -> Request {
        let mut body = Writer::new();
        let mut label = String::new();
        for part in parts {
            body = body.int(part.op).boolean(false).int(-1).raw(&part.body);
            label += &format!("[{} {}]", op_name(part.op), part.label);
        }
        let body = body.int(-1).boolean(true).int(-1);
        let parts = parts.iter().map(|part| (part.op, part.flag)).collect();
        Request { parts, ..Request::raw(code, label, body) }
    }

    fn show(data: &[u8]) -> String {
        if data.len() > 40 {
            return format!("{} bytes", data.len());
        }
        data.escape_ascii().to_string()
    }

    fn show_acls(acls: &[Acl]) -> String {
        let entries: Vec<String> = acls
            .iter()
            .map(|acl| format!("{}:{}:{}", acl.permissions, acl.scheme, acl.id))
            .collect();
        format!("({})", entries.join(" "))
    }
}

/// Decodes jute records; every method fails with `Truncated` if bytes are missing.
pub struct Reader<'a> {
    pub rest: &'a [u8],
}

/// The bytes end inside a field, or a length is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Truncated;

impl<'a> Reader<'a> {
    pub fn new(bytes: &'a [u8]) -> Reader<'a> {
        Reader { rest: bytes }
    }

    pub fn take(&mut self, count: usize) -> Result<&'a [u8], Truncated> {
        if self.rest.len() < count {
            return Err(Truncated);
        }
        let (taken, rest) = self.rest.split_at(count);
        self.rest = rest;
        Ok(taken)
    }

    pub fn byte(&mut self) -> Result<u8, Truncated> {
        Ok(self.take(1)?[0])
    }

    pub fn int(&mut self) -> Result<i32, Truncated> {
        Ok(i32::from_be_bytes(self.take(4)?.try_into().map_err(|_| Truncated)?))
    }

    pub fn long(&mut self) -> Result<i64, Truncated> {
        Ok(i64::from_be_bytes(self.take(8)?.try_into().map_err(|_| Truncated)?))
    }

    pub fn buffer(&mut self) -> Result<Option<&'a [u8]>, Truncated> {
        match self.int()? {
            -1 => Ok(None),
            length if length < 0 => Err(Truncated),
            length => self.take(length as usize).map(Some),
        }
    }

    fn vector<T>(
        &mut self,
        mut read_item: impl FnMut(&mut Self) -> Result<T, Truncated>,
    ) -> Result<Option<Vec<T>>, Truncated> {
        match self.int()? {
            -1 => Ok(None),
            count if count < 0 => Err(Truncated),
            count => {
                (0..count).map(|_| read_item(self)).collect::<Result<Vec<T>, Truncated>>().map(Some)
            }
        }
    }

    pub fn strings(&mut self) -> Result<Option<Vec<Option<&'a [u8]>>>, Truncated> {
        self.vector(Reader::buffer)
    }
}

/// The header of every reply and event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplyHeader {
    pub xid: i32,
    pub zxid: i64,
    pub error: i32,
}

/// Reads the header of a reply frame.
pub fn reply_header(frame: &[u8]) -> Result<ReplyHeader, Truncated> {
    let mut reader = Reader::new(frame);
    Ok(ReplyHeader { xid: reader.int()?, zxid: reader.long()?, error: reader.int()? })
}

/// Renders a reply as text that keeps every byte except the masked ones. `code` is the operation
/// that it answers; an event is recognised by its xid -1.
pub fn render_reply(code: i32, frame: &[u8], names: &Masks) -> String {
    let Ok(header) = reply_header(frame) else {
        return format!("short frame {}", hex(frame));
    };
    let mut reader = Reader::new(&frame[16..]);
    let head = format!("xid {} zxid {} err {}", header.xid, names.zxid(header.zxid), header.error);
    let body = if header.xid == -1 {
        render_event(&mut reader)
    } else if header.error != 0 && code != op::SASL {
        Ok(String::new())
    } else {
        render_body(code, &mut reader, names)
    };
    let text = body.unwrap_or_else(|Truncated| " UNREADABLE".to_owned());
    let tail =
        if reader.rest.is_empty() { String::new() } else { format!(" +{}", hex(reader.rest)) };
    format!("{head}{text}{tail}")
}

fn render_event(reader: &mut Reader) -> Result<String, Truncated> {
    Ok(format!(
        " EVENT type {} state {} path {}",
        reader.int()?,
        reader.int()?,
        text(reader.buffer()?)
    ))
}

fn render_body(code: i32, reader: &mut Reader, names: &Masks) -> Result<String, Truncated> {
    Ok(match code {
        op::CREATE | op::SYNC => format!(" path {}", text(reader.buffer()?)),
        op::CREATE2 | op::CREATE_CONTAINER | op::CREATE_TTL => {
            format!(" path {} {}", text(reader.buffer()?), render_stat(reader, names)?)
        }
        op::EXISTS | op::SET_DATA | op::SET_ACL => format!(" {}", render_stat(reader, names)?),
        op::DATA | op::RECONFIG => {
            let data = text(reader.buffer()?);
            format!(" data {data} {}", render_stat(reader, names)?)
        }
        op::ACL => {
            let acls = reader.vector(|reader| {
                Ok(format!(
                    "{}:{}:{}",
                    reader.int()?,
                    text(reader.buffer()?),
                    text(reader.buffer()?)
                ))
            })?;
            format!(" acl {acls:?} {}", render_stat(reader, names)?)
        }
        op::CHILDREN => format!(" {}", render_children(reader)?),
        op::EPHEMERALS => {
            // Java returns them in the order of a hash set (`mask`, rule 5).
            let mut paths = reader.strings()?;
            if let Some(paths) = &mut paths {
                paths.sort();
            }
            format!(" {}", render_names(paths))
        }
        op::CHILDREN2 => {
            let children = render_children(reader)?;
            format!(" {children} {}", render_stat(reader, names)?)
        }
        op::ALL_CHILDREN_NUMBER | op::ADD_WATCH => format!(" int {}", reader.int()?),
        op::WHO_AM_I => {
            // Java returns identities in the order of a hash set (`mask`, rule 5).
            let mut ids = reader.vector(|reader| {
                Ok(format!("{}:{}", text(reader.buffer()?), text(reader.buffer()?)))
            })?;
            if let Some(ids) = &mut ids {
                ids.sort();
            }
            format!(" ids {ids:?}")
        }
        op::SASL => format!(" token {}", text(reader.buffer()?)),
        op::MULTI | op::MULTI_READ => render_multi(reader, names)?,
        _ => String::new(),
    })
}

fn render_multi(reader: &mut Reader, names: &Masks) -> Result<String, Truncated> {
    let mut out = String::new();
    loop {
        let (code, done, error) = (reader.int()?, reader.byte()?, reader.int()?);
        out += &format!(" [{code} done {done} err {error}");
        if done != 0 {
            out.push(']');
            return Ok(out);
        }
        if code == -1 {
            out += &format!(" int {}", reader.int()?);
        } else {
            out += &render_body(code, reader, names)?;
        }
        out.push(']');
    }
}

/// Returns the error of each part of a multi's reply.
pub fn multi_errors(frame: &[u8]) -> Vec<i32> {
    let mut errors = Vec::new();
    let mut reader = Reader::new(frame.get(16..).unwrap_or_default());
    let names = Masks::identity();
    while let (Ok(code), Ok(0), Ok(_)) = (reader.int(), reader.byte(), reader.int()) {
        if code == -1 {
            errors.push(reader.int().unwrap_or(i32::MIN));
        } else {
            if render_body(code, &mut reader, &names).is_err() {
                break;
            }
            errors.push(0);
        }
    }
    errors
}

/// Renders children in their order, except for long lists, which our server sends in another order
/// (`docs/reference/compatibility.md`).
fn render_children(reader: &mut Reader) -> Result<String, Truncated> {
    let mut names = reader.strings()?;
    if let Some(names) = &mut names
        && names.len() > 1024
    {
        names.sort();
    }
    Ok(render_names(names))
}

fn render_names(list: Option<Vec<Option<&[u8]>>>) -> String {
    list.map_or_else(
        || "null".to_owned(),
        |list| format!("{{{}}}", list.into_iter().map(text).collect::<Vec<_>>().join(" ")),
    )
}

/// Renders a Stat with masked times, zxids and owner.
pub fn render_stat(reader: &mut Reader, names: &Masks) -> Result<String, Truncated> {
    let (czxid, mzxid, ctime, mtime) =
        (reader.long()?, reader.long()?, reader.long()?, reader.long()?);
    let (version, cversion, aversion) = (reader.int()?, reader.int()?, reader.int()?);
    let (owner, length, children, pzxid) =
        (reader.long()?, reader.int()?, reader.int()?, reader.long()?);
    Ok(format!(
        "stat(c {} m {} p {} {} v {version} cv {cversion} av {aversion} owner {} len {length} \
         children {children})",
        names.zxid(czxid),
        names.zxid(mzxid),
        names.zxid(pzxid),
        names.times(ctime, mtime, czxid == mzxid),
        names.session(owner),
    ))
}

/// Renders a string or buffer; long ones as length and checksum.
pub fn text(value: Option<&[u8]>) -> String {
    match value {
        None => "null".to_owned(),
        Some(bytes) if bytes.len() > 200 => {
            let sum = bytes
                .iter()
                .fold(0u64, |sum, &byte| sum.wrapping_mul(31).wrapping_add(u64::from(byte)));
            format!("<{} bytes, sum {sum:x}>", bytes.len())
        }
        Some(bytes) => format!("'{}'", bytes.escape_ascii()),
    }
}

/// Bytes as lower-case hex.
pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
