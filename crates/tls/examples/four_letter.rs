//! Sends a four-letter command over TLS.
//!
//!     cargo run -p oxkeeper-tls --example four_letter localhost:2281 srvr ssl.trustStore.location=ca.pem ssl.keyStore.location=client.pem

use oxkeeper_tls::{Context, Family, Options, Phase, Side};
use std::error::Error;
use std::io::{Read, Write};
use std::net::TcpStream;

fn main() {
    if let Err(error) = run() {
        eprintln!("{error}");
        std::process::exit(1);
    }
}

fn run() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [address, command, options @ ..] = &arguments[..] else {
        return Err("HOST:PORT WORD [OPTION=VALUE ...]".into());
    };
    let lookup = |name: &str| {
        options
            .iter()
            .find_map(|option| Some(option.strip_prefix(name)?.strip_prefix('=')?.to_owned()))
    };
    let context = Context::open(Options::read(Family::Client, true, &lookup)?, Side::Client)?;
    let (host, _) = address.rsplit_once(':').ok_or("HOST:PORT")?;
    let mut stream = TcpStream::connect(address)?;
    let mut session = context.dial(&[host]);
    let mut buffer = [0; 16_384];
    let (mut plain, mut unsent, mut is_sent) = (Vec::new(), Vec::new(), false);
    // The first call, without bytes, starts the handshake.
    let mut length = 0;
    loop {
        let result = session.receive(&mut buffer[..length], &mut plain, &mut unsent);
        if session.phase() == Phase::Open && !std::mem::replace(&mut is_sent, true) {
            session.send(command.as_bytes(), &mut unsent)?;
        }
        stream.write_all(&std::mem::take(&mut unsent))?;
        result?;
        length = stream.read(&mut buffer)?;
        if length == 0 {
            print!("{}", String::from_utf8_lossy(&plain));
            return Ok(());
        }
    }
}
