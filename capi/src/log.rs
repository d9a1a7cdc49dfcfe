//! The log level, the log stream and log lines.

use crate::constants::logLevel;
use std::ffi::{CStr, VaList, c_char, c_int};
use std::io::Write as _;
use std::sync::atomic::{AtomicPtr, Ordering};
use stdio::{fflush, fprintf, stderr, vsnprintf};

/// `log_callback_fn` of the header.
pub type LogCallback = Option<unsafe extern "C-unwind" fn(message: *const c_char)>;

/// The size of a line with its NUL. Longer lines are truncated, as in Apache's C client.
const MAX_LINE_BYTES: usize = 4096;

/// The stream that the application has set; null stands for stderr.
static STREAM: AtomicPtr<libc::FILE> = AtomicPtr::new(std::ptr::null_mut());

/// A thread that is cancelled while it writes unwinds out of these functions, which the
/// declarations in `libc` do not allow.
///
/// cbindgen:ignore
mod stdio {
    use std::ffi::{VaList, c_char, c_int};

    unsafe extern "C-unwind" {
        #[cfg_attr(target_vendor = "apple", link_name = "__stderrp")]
        pub(super) static mut stderr: *mut libc::FILE;

        pub(super) fn vsnprintf(
            text: *mut c_char,
            size: usize,
            format: *const c_char,
            values: VaList,
        ) -> c_int;
        pub(super) fn fprintf(stream: *mut libc::FILE, format: *const c_char, ...) -> c_int;
        pub(super) fn fflush(stream: *mut libc::FILE) -> c_int;
    }
}

/// `ZooLogLevel` of the header. Applications may pass any number.
pub type LevelNumber = c_int;

/// The severity of a log line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(i32)]
pub enum Level {
    /// `ZOO_LOG_LEVEL_ERROR`
    Error = 1,
    /// `ZOO_LOG_LEVEL_WARN`
    Warn = 2,
    /// `ZOO_LOG_LEVEL_INFO`
    Info = 3,
    /// `ZOO_LOG_LEVEL_DEBUG`
    Debug = 4,
}

/// The destination and format of the log lines of a handle.
#[derive(Clone, Copy, Debug)]
pub struct Log {
    /// The function that receives the lines, or null to write them to the stream.
    pub callback: LogCallback,
    /// Whether lines contain the thread id, as in the threaded library.
    pub threaded: bool,
}

impl Log {
    /// Returns whether this level is enabled. The application may change the level at any time.
    pub fn is_enabled(level: Level) -> bool {
        logLevel.load(Ordering::Relaxed) >= level as i32
    }

    /// Writes a line that names `function` and `line` as its source.
    pub fn write(self, level: Level, function: &CStr, line: u32, text: &str) {
        if !Self::is_enabled(level) {
            return;
        }

        let text = text.replace('\0', "?");
        let line = c_int::try_from(line).unwrap_or(0);
        self.write_line(level as LevelNumber, function, line, |mut room| {
            let _ = room.write_all(text.as_bytes());
        });
    }

    /// Implements `log_message`, whose callers check the log level.
    ///
    /// # Safety
    /// `function` and `format` are null or NUL-terminated, and `values` match `format`.
    pub unsafe fn write_formatted(
        self,
        level: LevelNumber,
        function: *const c_char,
        line: c_int,
        format: *const c_char,
        values: VaList,
    ) {
        // SAFETY: the caller's promise.
        let function = if function.is_null() { c"" } else { unsafe { CStr::from_ptr(function) } };
        let format = if format.is_null() { c"".as_ptr() } else { format };

        self.write_line(level, function, line, |room| {
            // SAFETY: the caller's promise; at most `room.len()` bytes are written.
            unsafe { vsnprintf(room.as_mut_ptr().cast(), room.len(), format, values) };
        });
    }

    /// Writes the prefix, lets `write_text` fill the room behind it, and delivers the line.
    fn write_line(
        self,
        level: LevelNumber,
        function: &CStr,
        line: c_int,
        write_text: impl FnOnce(&mut [u8]),
    ) {
        let mut buffer = [0; MAX_LINE_BYTES];
        let mut room = &mut buffer[..];
        // A write fails only if the line is full, and has then stored what fits.
        let _ = self.write_prefix(&mut room, level, function, line);
        write_text(room);
        buffer[MAX_LINE_BYTES - 1] = 0;

        let text = buffer.as_ptr().cast::<c_char>();
        match self.callback {
            // SAFETY: the text is NUL-terminated.
            Some(callback) => unsafe { callback(text) },
            // SAFETY: the same, and the application keeps its stream open.
            None => unsafe {
                let stream = zoo_get_log_stream();
                fprintf(stream, c"%s\n".as_ptr(), text);
                fflush(stream);
            },
        }
    }

    /// Writes a prefix such as `2027-01-09 10:00:00,123:4711(0x7f3a):ZOO_INFO@main@12: `.
    fn write_prefix(
        self,
        room: &mut &mut [u8],
        level: LevelNumber,
        function: &CStr,
        line: c_int,
    ) -> std::io::Result<()> {
        write_local_time(room)?;
        write!(room, ":{}", std::process::id())?;
        if self.threaded {
            // SAFETY: no arguments.
            write!(room, "({:#x})", unsafe { libc::pthread_self() } as usize)?;
        }

        let level = match level {
            1 => "ERROR",
            2 => "WARN",
            3 => "INFO",
            4 => "DEBUG",
            _ => "INVALID",
        };
        write!(room, ":ZOO_{level}@")?;
        room.write_all(function.to_bytes())?;
        write!(room, "@{line}: ")
    }
}

/// Uses the C library's time zone, so that the lines match the application's own.
fn write_local_time(room: &mut &mut [u8]) -> std::io::Result<()> {
    // SAFETY: zeros are valid for both structures, which outlive the calls.
    let (now, local) = unsafe {
        let mut now: libc::timeval = std::mem::zeroed();
        let mut local: libc::tm = std::mem::zeroed();
        libc::gettimeofday(&raw mut now, std::ptr::null_mut());
        libc::localtime_r(&raw const now.tv_sec, &raw mut local);
        (now, local)
    };

    write!(room, "{}-{:02}-{:02} ", local.tm_year + 1900, local.tm_mon + 1, local.tm_mday)?;
    write!(room, "{:02}:{:02}:{:02}", local.tm_hour, local.tm_min, local.tm_sec)?;
    write!(room, ",{:03}", now.tv_usec / 1000)
}

/// `log!(log, Level, c"function", "format", ...)` formats and writes a line if its level is
/// enabled.
macro_rules! log {
    ($log:expr, $level:ident, $function:expr, $($format:tt)*) => {
        if $crate::log::Log::is_enabled($crate::log::Level::$level) {
            $log.write($crate::log::Level::$level, $function, line!(), &format!($($format)*));
        }
    };
}
pub(crate) use log;

/// Sets the log level. 0 disables the log; other values are clamped to 1 to 4.
#[unsafe(no_mangle)]
pub extern "C" fn zoo_set_debug_level(level: LevelNumber) {
    // The C enum is unsigned, so negative numbers are above all levels.
    let level = if level == 0 { 0 } else { (level as u32).clamp(1, 4) as i32 };
    logLevel.store(level, Ordering::Relaxed);
}

/// Sets the log stream. Null stands for stderr. The library never closes the stream.
///
/// # Safety
/// The stream stays open until it is replaced.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn zoo_set_log_stream(stream: *mut libc::FILE) {
    STREAM.store(stream, Ordering::Release);
}

/// Returns the log stream.
#[unsafe(no_mangle)]
pub extern "C" fn zoo_get_log_stream() -> *mut libc::FILE {
    let stream = STREAM.load(Ordering::Acquire);
    // SAFETY: the C library initialises `stderr` before any code runs.
    if stream.is_null() { unsafe { stderr } } else { stream }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::RefCell;
    use std::ffi::CString;

    thread_local!(static LINE: RefCell<String> = const { RefCell::new(String::new()) });

    const LOG: Log = Log { callback: Some(keep), threaded: false };

    unsafe extern "C-unwind" fn keep(line: *const c_char) {
        LINE.set(unsafe { CStr::from_ptr(line) }.to_str().unwrap().to_owned());
    }

    unsafe extern "C" fn message(
        level: c_int,
        name: *const c_char,
        format: *const c_char,
        values: ...
    ) {
        unsafe { LOG.write_formatted(level, name, 7, format, values) };
    }

    #[test]
    fn values_are_formatted_behind_the_prefix() {
        unsafe { message(2, c"main".as_ptr(), c"%s %d %.1f".as_ptr(), c"a".as_ptr(), -1, 0.5) };

        let line = LINE.take();
        let (time, rest) = line.split_at("2027-01-09 10:00:00,123".len());
        assert_eq!(time.replace(|it: char| it.is_ascii_digit(), "0"), "0000-00-00 00:00:00,000");
        assert_eq!(rest, format!(":{}:ZOO_WARN@main@7: a -1 0.5", std::process::id()));
    }

    #[test]
    fn null_texts_and_unknown_levels_give_a_line() {
        unsafe { message(9, std::ptr::null(), std::ptr::null()) };
        assert!(LINE.take().ends_with(":ZOO_INVALID@@7: "));
    }

    #[test]
    fn long_lines_are_truncated() {
        let long = CString::new("x".repeat(2 * MAX_LINE_BYTES)).unwrap();

        for (function, text) in [(c"main", &*long), (&*long, c"text")] {
            unsafe { message(1, function.as_ptr(), c"%s".as_ptr(), text.as_ptr()) };
            assert_eq!(LINE.take().len(), MAX_LINE_BYTES - 1);

            LOG.write(Level::Error, function, 7, text.to_str().unwrap());
            assert_eq!(LINE.take().len(), MAX_LINE_BYTES - 1);
        }
    }
}
