//! Connects with TLS or SASL, configured by the Java client's properties, and prints the
//! authenticated identities:
//!
//!     cargo run -p oxkeeper-driver --example secured -- localhost:2281 -Dzookeeper.client.secure=true \
//!         -Dzookeeper.ssl.trustStore.location=ca.pem -Dzookeeper.ssl.keyStore.location=client.pem

use oxkeeper_driver::client::State;
use oxkeeper_driver::{Builder, Properties, Security};
use std::time::Duration;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let (servers, definitions) =
        arguments.split_first().ok_or("usage: secured HOST:PORT [-Dname=value ...]")?;

    let mut properties = Properties::default();
    for definition in definitions.iter().filter_map(|argument| argument.strip_prefix("-D")) {
        properties.define(definition);
    }
    let security = Security::from_properties(&properties)?;
    for remark in security.remarks() {
        eprintln!("{remark}");
    }

    let client = Builder::new(servers, 10_000)?
        .security(security)
        .on_log(|level, line| eprintln!("{level:?}: {line}"))
        .start()?;
    if client.wait_connected(Duration::from_secs(10)) != State::Connected {
        return Err(format!("no session with {servers}").into());
    }

    for identity in client.who_am_i()? {
        println!("{}: {}", identity.scheme, identity.user);
    }
    client.close();
    Ok(())
}
