//! The log level, the log stream and log lines. `log_message.c` formats the lines.

use crate::constants::logLevel;
use std::ffi::{CString, c_char, c_int};
use std::sync::atomic::Ordering;

/// `log_callback_fn` of the header.
pub type LogCallback = Option<unsafe extern "C-unwind" fn(message: *const c_char)>;

unsafe extern "C-unwind" {
    fn oxkeeper_log_stream_set(stream: *mut libc::FILE);
    fn oxkeeper_log_stream() -> *mut libc::FILE;
    fn oxkeeper_log_message_mt(
        callback: LogCallback,
        level: c_int,
        line: c_int,
        function: *const c_char,
        format: *const c_char,
        ...
    );
    fn oxkeeper_log_message_st(
        callback: LogCallback,
        level: c_int,
        line: c_int,
        function: *const c_char,
        format: *const c_char,
        ...
    );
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
    pub fn write(self, level: Level, function: &std::ffi::CStr, line: u32, text: &str) {
        if !Self::is_enabled(level) {
            return;
        }

        let text = CString::new(text.replace('\0', "?")).unwrap_or_default();
        let write = if self.threaded { oxkeeper_log_message_mt } else { oxkeeper_log_message_st };
        let line = c_int::try_from(line).unwrap_or(0);
        // SAFETY: the format takes one string, which is NUL-terminated.
        unsafe {
            write(
                self.callback,
                level as c_int,
                line,
                function.as_ptr(),
                c"%s".as_ptr(),
                text.as_ptr(),
            )
        };
    }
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
    // SAFETY: only stored.
    unsafe { oxkeeper_log_stream_set(stream) };
}

/// Returns the log stream.
#[unsafe(no_mangle)]
pub extern "C" fn zoo_get_log_stream() -> *mut libc::FILE {
    // SAFETY: no arguments.
    unsafe { oxkeeper_log_stream() }
}

/// The C functions that implement `log_message`, for `shell!`.
pub mod variadic {
    use super::{LogCallback, c_char, c_int};
    unsafe extern "C-unwind" {
        /// Writes a line with the thread id.
        #[link_name = "oxkeeper_log_message_mt"]
        pub fn mt(
            callback: LogCallback,
            level: c_int,
            line: c_int,
            function: *const c_char,
            format: *const c_char,
            ...
        );
        /// Writes a line without the thread id.
        #[link_name = "oxkeeper_log_message_st"]
        pub fn st(
            callback: LogCallback,
            level: c_int,
            line: c_int,
            function: *const c_char,
            format: *const c_char,
            ...
        );
    }
}
