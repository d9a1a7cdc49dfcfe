//! Formats, compares and validates X.500 distinguished names as Java's `X500Principal` does. The
//! ids in `x509` ACLs are such names in RFC 2253 form, so the text must be identical to Java's.
//!
//! A name is a sequence of relative distinguished names (RDNs). Each RDN is a set of attributes,
//! usually just one, and each attribute has a type and a value. `CN=zk1+UID=7,O=Example` has two
//! RDNs, of which the first has two attributes.

use crate::der::{self, Element, Malformed, Reader};
use oxkeeper_proto::java_string;

/// The object identifier of the attribute type `CN`.
const COMMON_NAME_OID: &str = "2.5.4.3";

/// The object identifier and keyword of each attribute type that RFC 2253 names. All other types
/// are written as object identifiers.
const RFC2253_ATTRIBUTES: [(&str, &str); 9] = [
    (COMMON_NAME_OID, "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("2.5.4.9", "STREET"),
    ("0.9.2342.19200300.100.1.25", "DC"),
    ("0.9.2342.19200300.100.1.1", "UID"),
];

/// Further attribute names that Java parses but never writes.
const PARSE_ONLY_ATTRIBUTES: [&str; 12] = [
    "S",
    "T",
    "IP",
    "DNQUALIFIER",
    "DNQ",
    "SURNAME",
    "GIVENNAME",
    "INITIALS",
    "GENERATION",
    "EMAIL",
    "EMAILADDRESS",
    "SERIALNUMBER",
];

/// The characters that may follow a backslash in a quoted value.
const ESCAPABLE_IN_QUOTES: &str = ",=\n+<>#;\\\"";
/// The characters that may follow a backslash in an unquoted value: the same, and the space.
const ESCAPABLE_WITHOUT_QUOTES: &str = ",=\n+<>#;\\\" ";
/// The characters that an unquoted value may contain only if they are escaped.
const FORBIDDEN_WITHOUT_QUOTES: &str = ",+<>;\"";

/// The types of values that Java writes as text. It writes all others in hexadecimal.
const TEXT_TAGS: [u8; 6] = [
    der::UTF8_STRING,
    der::PRINTABLE_STRING,
    der::T61_STRING,
    der::IA5_STRING,
    der::GENERAL_STRING,
    der::BMP_STRING,
];

/// Formats a DER-encoded name as `X500Principal.getName()` does.
pub(crate) fn rfc2253(name: &[u8]) -> Result<String, Malformed> {
    let mut rdns = Reader::new(name).enter(der::SEQUENCE)?;
    let mut formatted_rdns = Vec::new();
    while !rdns.is_empty() {
        let mut attributes = rdns.enter(der::SET)?;
        let mut rdn = String::new();
        while !attributes.is_empty() {
            if !rdn.is_empty() {
                rdn.push('+');
            }
            let mut attribute = attributes.enter(der::SEQUENCE)?;
            let attribute_type = der::oid_text(attribute.expect(der::OID)?)?;
            write_attribute(&mut rdn, &attribute_type, attribute.next()?);
        }
        formatted_rdns.push(rdn);
    }

    // RFC 2253 lists the RDNs in the reverse order of their encoding.
    formatted_rdns.reverse();
    Ok(formatted_rdns.join(","))
}

/// Whether Java considers two DER-encoded names equal. It ignores letter case, repeated spaces and
/// the ASN.1 string type.
pub(crate) fn is_same(one: &[u8], other: &[u8]) -> bool {
    let canonical = |name| {
        let text = rfc2253(name).ok()?.to_lowercase();
        Some(text.split(' ').filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" "))
    };
    one == other || canonical(one).is_some_and(|one| canonical(other) == Some(one))
}

/// Returns the last `CN` in a DER-encoded name, which is the most specific one.
pub(crate) fn common_name(name: &[u8]) -> Result<Option<String>, Malformed> {
    let mut rdns = Reader::new(name).enter(der::SEQUENCE)?;
    let mut last_common_name = None;
    while !rdns.is_empty() {
        let mut attributes = rdns.enter(der::SET)?;
        while !attributes.is_empty() {
            let mut attribute = attributes.enter(der::SEQUENCE)?;
            let attribute_type = der::oid_text(attribute.expect(der::OID)?)?;
            let value = attribute.next()?;
            if attribute_type == COMMON_NAME_OID {
                last_common_name = Some(java_string::decode(value.body).into_owned());
            }
        }
    }
    Ok(last_common_name)
}

/// Appends `type=value`. If the type has no keyword or the value is not a string, the value is
/// written as `#` and its DER encoding in hexadecimal.
fn write_attribute(text: &mut String, attribute_type: &str, value: Element<'_>) {
    let name =
        RFC2253_ATTRIBUTES.iter().find(|(oid, _)| *oid == attribute_type).map(|(_, name)| *name);
    text.push_str(name.unwrap_or(attribute_type));
    text.push('=');

    if name.is_none() || !TEXT_TAGS.contains(&value.tag) {
        text.push('#');
        for byte in value.whole {
            text.push_str(&format!("{byte:02x}"));
        }
        return;
    }

    // Java decodes every string type as UTF-8 here, even `BMPString`, which is really UTF-16.
    let value = java_string::decode(value.body);
    // Leading and trailing spaces and carriage returns are escaped, like the special characters.
    let is_space_or_cr = |c: char| c == ' ' || c == '\r';
    let inner = value.trim_start_matches(is_space_or_cr);
    let start = value.len() - inner.len();
    let end = start + inner.trim_end_matches(is_space_or_cr).len();

    for (at, c) in value.char_indices() {
        match c {
            '\0' => text.push_str("\\00"),
            ',' | '=' | '+' | '<' | '>' | '#' | ';' | '"' | '\\' => text.extend(['\\', c]),
            _ if at < start || at >= end => text.extend(['\\', c]),
            _ => text.push(c),
        }
    }
}

/// Whether `new X500Principal(text)` accepts the text, which makes it a valid id in an `x509` ACL.
/// RDNs are separated by `,` or `;`, and the attributes of an RDN by `+`.
pub fn is_distinguished_name(text: &str) -> bool {
    text.is_empty()
        || split(text, &[',', ';'])
            .into_iter()
            .all(|rdn| split(rdn, &['+']).into_iter().all(is_attribute))
}

/// Splits the text at each separator that is neither escaped by a backslash nor inside quotes.
fn split<'a>(text: &'a str, separators: &[char]) -> Vec<&'a str> {
    let mut parts = Vec::new();
    let mut start = 0;
    let mut is_escaped = false;
    let mut is_quoted = false;

    for (at, c) in text.char_indices() {
        match c {
            _ if is_escaped => is_escaped = false,
            '\\' => is_escaped = true,
            '"' => is_quoted = !is_quoted,
            _ if !is_quoted && separators.contains(&c) => {
                parts.push(&text[start..at]);
                start = at + 1;
            }
            _ => {}
        }
    }
    parts.push(&text[start..]);
    parts
}

/// Whether the text is a valid `type=value`. The value may be hexadecimal (`#...`), quoted or
/// plain.
fn is_attribute(text: &str) -> bool {
    let Some((attribute_type, value)) = text.split_once('=') else { return false };
    let attribute_type = attribute_type.trim_matches(|c| c <= ' ').to_uppercase();
    let is_known_type = RFC2253_ATTRIBUTES.iter().any(|(_, name)| *name == attribute_type)
        || PARSE_ONLY_ATTRIBUTES.contains(&attribute_type.as_str())
        || is_oid(attribute_type.strip_prefix("OID.").unwrap_or(&attribute_type));
    if !is_known_type {
        return false;
    }

    let value = value.trim_start_matches([' ', '\n']);
    if let Some(digits) = value.strip_prefix('#') {
        return is_hex_der_element(digits);
    }

    match value.strip_prefix('"') {
        // Only spaces and line feeds may follow the closing quote.
        Some(quoted) => skip_value(quoted, ESCAPABLE_IN_QUOTES, "\"").is_some_and(|rest| {
            rest.strip_prefix('"').is_some_and(|rest| rest.chars().all(|c| matches!(c, ' ' | '\n')))
        }),
        None => skip_value(value, ESCAPABLE_WITHOUT_QUOTES, FORBIDDEN_WITHOUT_QUOTES) == Some(""),
    }
}

/// Skips an attribute value, and returns the text from its first unescaped character of
/// `terminators`. Returns `None` if a backslash is followed by neither two hexadecimal digits nor a
/// character of `escapable`.
fn skip_value<'a>(text: &'a str, escapable: &str, terminators: &str) -> Option<&'a str> {
    let mut rest = text.chars();
    loop {
        let here = rest.as_str();
        match rest.next() {
            None => return Some(here),
            Some('\\') => {
                let next = rest.next()?;
                if next.is_ascii_hexdigit() {
                    rest.next().filter(char::is_ascii_hexdigit)?;
                } else if !escapable.contains(next) {
                    return None;
                }
            }
            Some(c) if terminators.contains(c) => return Some(here),
            Some(_) => {}
        }
    }
}

/// Whether a text is an object identifier, such as `1.2.840`.
fn is_oid(text: &str) -> bool {
    let mut arcs = text.split('.').map(|arc| {
        // `parse` alone would accept a leading plus sign.
        if arc.starts_with(|c: char| c.is_ascii_digit()) { arc.parse::<u128>().ok() } else { None }
    });
    let (Some(Some(first)), Some(Some(second))) = (arcs.next(), arcs.next()) else { return false };
    // The first arc is 0, 1 or 2. Under 0 and 1, the second arc must be below 40 (X.660).
    (first < 2 && second < 40 || first == 2) && arcs.all(|arc| arc.is_some())
}

/// Whether hexadecimal digits encode exactly one DER element.
fn is_hex_der_element(digits: &str) -> bool {
    if !digits.is_ascii() || !digits.len().is_multiple_of(2) {
        return false;
    }
    let bytes: Option<Vec<u8>> = digits
        .as_bytes()
        .chunks(2)
        .map(|pair| u8::from_str_radix(std::str::from_utf8(pair).ok()?, 16).ok())
        .collect();
    bytes.is_some_and(|bytes| {
        let mut reader = Reader::new(&bytes);
        reader.next().is_ok() && reader.is_empty()
    })
}
