//! Prints a znode's data each time it changes, until the session ends:
//! `cargo run -p oxkeeper-driver --example watch -- localhost:2181 /hello`.

use oxkeeper_driver::client::State;
use oxkeeper_driver::{Builder, Error, ErrorCode};
use std::sync::mpsc;
use std::time::Duration;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [servers, path] = &arguments[..] else {
        return Err("usage: watch HOST:PORT[,HOST:PORT...] PATH".into());
    };

    // The callback runs on the client's thread, which must not block, so a channel passes events to
    // this one.
    let (sender, events) = mpsc::channel();
    let client =
        Builder::new(servers, 10_000)?.on_event(move |event| drop(sender.send(event))).start()?;
    if client.wait_connected(Duration::from_secs(10)) != State::Connected {
        return Err(format!("no server of {servers} answers").into());
    }

    loop {
        // The request that reads also sets the watch, so no change is missed.
        match client.get(path, true) {
            Ok((data, stat)) => println!(
                "version {}: {}",
                stat.version,
                String::from_utf8_lossy(&data.unwrap_or_default())
            ),
            // Watches for the creation of the node, unless it exists by now.
            Err(Error::Code(ErrorCode::NO_NODE)) => match client.exists(path, true)? {
                None => println!("{path} does not exist"),
                Some(_) => continue,
            },
            Err(error) => return Err(error.into()),
        }

        while events.recv()?.path != *path {}
    }
}
