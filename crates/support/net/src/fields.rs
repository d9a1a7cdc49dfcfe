//! Encodes the fields of an exported TLS connection. Integers are big-endian, and a byte string has
//! a 4-byte length. Each `take_` function consumes the beginning of its input, and returns `None`
//! if the input is too short.

/// Appends a length or count.
///
/// # Panics
/// If it needs more than 4 bytes, which the length of a connection's buffer never does.
pub fn put_length(out: &mut Vec<u8>, length: usize) {
    let length = u32::try_from(length).expect("a length below 4 GiB");
    out.extend_from_slice(&length.to_be_bytes());
}

/// Appends a byte string.
pub fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_length(out, bytes.len());
    out.extend_from_slice(bytes);
}

/// Takes a fixed number of bytes.
pub fn take_array<const N: usize>(input: &mut &[u8]) -> Option<[u8; N]> {
    input.split_off(..N)?.try_into().ok()
}

/// Takes what [`put_length`] has appended.
pub fn take_length(input: &mut &[u8]) -> Option<usize> {
    u32::from_be_bytes(take_array(input)?).try_into().ok()
}

/// Takes what [`put_bytes`] has appended.
pub fn take_bytes<'a>(input: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = take_length(input)?;
    input.split_off(..length)
}

/// Takes one byte, which must be 0 or 1.
pub fn take_flag(input: &mut &[u8]) -> Option<bool> {
    let [byte] = take_array(input)?;
    (byte <= 1).then_some(byte == 1)
}
