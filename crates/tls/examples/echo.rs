//! A server that sends back what it receives, over TLS or not, one connection after the other.
//!
//!     cargo run -p oxkeeper-tls --example echo 127.0.0.1:4433 ssl.keyStore.location=server.p12 ssl.keyStore.password=changeit ssl.clientAuth=none
//!     openssl s_client -connect 127.0.0.1:4433

use oxkeeper_tls::{Context, Family, Options, Phase, PortMode, Side};
use std::error::Error;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

fn main() {
    if let Err(error) = run() {
        eprintln!("{error}");
        std::process::exit(1);
    }
}

fn run() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let (address, options) = arguments.split_first().ok_or("ADDRESS [OPTION=VALUE ...]")?;
    let lookup = |name: &str| {
        options
            .iter()
            .find_map(|option| Some(option.strip_prefix(name)?.strip_prefix('=')?.to_owned()))
    };
    let context = Context::open(Options::read(Family::Client, true, &lookup)?, Side::Server)?;
    let listener = TcpListener::bind(address)?;
    println!("listening on {}", listener.local_addr()?);
    for stream in listener.incoming() {
        if let Err(error) = serve(&context, stream?) {
            println!("{error}");
        }
    }
    Ok(())
}

fn serve(context: &Context, mut stream: TcpStream) -> Result<(), Box<dyn Error>> {
    stream.set_read_timeout(Some(Duration::from_secs(10)))?;
    let peer = stream.peer_addr()?.ip().to_string();
    let mut session = context.accept(PortMode::Either, &[&peer]);
    let mut buffer = [0; 16_384];
    let (mut plain, mut unsent) = (Vec::new(), Vec::new());
    loop {
        let length = stream.read(&mut buffer)?;
        if length == 0 {
            return Ok(());
        }
        let before = session.phase();
        let result = session.receive(&mut buffer[..length], &mut plain, &mut unsent);
        if session.phase() != before {
            println!("{:?}, {:?}", session.phase(), session.peer());
        }
        match session.phase() {
            Phase::Open => session.send(&std::mem::take(&mut plain), &mut unsent)?,
            Phase::Plain => unsent.append(&mut plain),
            Phase::Ended => session.close(&mut unsent),
            _ => {}
        }
        // An error leaves the alert that tells the peer why.
        stream.write_all(&unsent)?;
        unsent.clear();
        result?;
    }
}
