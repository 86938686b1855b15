//! An HTTP proxy that demands a password, and connects only to loopback. Its threads end with the process of the test.

use std::{
    io::{self, BufRead as _, BufReader, Read as _, Write as _},
    net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream},
    sync::{Arc, Mutex},
    thread,
};

/// It is percent-encoded in the URL.
const CREDENTIALS: &str = "me:right%40secret";
const AUTHORIZATION: &str = "proxy-authorization: Basic bWU6cmlnaHRAc2VjcmV0";

pub struct ForwardProxy {
    address: SocketAddr,
    lines: Arc<Mutex<Vec<String>>>,
}

impl ForwardProxy {
    pub fn start() -> Self {
        Self::start_with(false)
    }

    /// With `is_server_first`, the response to CONNECT waits for the first bytes of the server, and is sent together with them.
    pub fn start_with(is_server_first: bool) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = listener.local_addr().expect("it is bound");
        let lines = Arc::<Mutex<Vec<String>>>::default();
        let seen = Arc::clone(&lines);
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let seen = Arc::clone(&seen);
                thread::spawn(move || serve(&client, &seen, is_server_first));
            }
        });
        Self { address, lines }
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The variables that name it in `variable`, also for the servers of a test.
    pub fn variables(&self, variable: &'static str) -> [(&'static str, String); 2] {
        [
            (variable, format!("http://{CREDENTIALS}@{}", self.address)),
            ("NO_PROXY", "<-loopback>".to_owned()),
        ]
    }

    /// The first lines of the requests since the last call.
    pub fn take(&self) -> Vec<String> {
        std::mem::take(&mut self.lines.lock().expect("no holder panics"))
    }
}

fn serve(
    mut client: &TcpStream,
    seen: &Mutex<Vec<String>>,
    is_server_first: bool,
) -> io::Result<()> {
    let (mut input, mut server) = (BufReader::new(client), None);
    loop {
        let lines = input.by_ref().lines().map_while(Result::ok);
        let mut head = Vec::from_iter(lines.take_while(|it| !it.is_empty()));
        let Some(line) = head.first().cloned() else {
            return Ok(());
        };
        seen.lock().expect("no holder panics").push(line.clone());
        let is_password = |it: &mut String| it.eq_ignore_ascii_case(AUTHORIZATION);
        if head.extract_if(.., is_password).count() == 0 {
            return client.write_all(b"HTTP/1.1 407 Who\r\ncontent-length: 0\r\n\r\n");
        }
        let (_, port) = line.split_once("127.0.0.1:").expect("a server on loopback");
        let port = port.split([' ', '/']).next().and_then(|it| it.parse().ok());
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port.expect("a port")));
        if line.starts_with("CONNECT ") {
            let (mut server, mut first) = (TcpStream::connect(address)?, [0; 1024]);
            let length = if is_server_first {
                server.read(&mut first)?
            } else {
                0
            };
            client.write_all(&[&b"HTTP/1.1 200 OK\r\n\r\n"[..], &first[..length]].concat())?;
            relay(&server, client)?;
            io::copy(&mut input, &mut server)?;
            return server.shutdown(Shutdown::Write);
        }
        if server.is_none() {
            relay(server.insert(TcpStream::connect(address)?), client)?;
        }
        let mut server = server.as_ref().expect("it is connected");
        head[0] = line.replacen(&format!("http://{address}"), "", 1);
        server.write_all((head.join("\r\n") + "\r\n\r\n").as_bytes())?;
        let length = |it: &String| it.strip_prefix("content-length: ")?.parse().ok();
        let length = head.iter().find_map(length).unwrap_or(0);
        io::copy(&mut input.by_ref().take(length), &mut server)?;
    }
}

fn relay(server: &TcpStream, client: &TcpStream) -> io::Result<()> {
    let (mut server, mut client) = (server.try_clone()?, client.try_clone()?);
    thread::spawn(move || {
        let _ = io::copy(&mut server, &mut client);
        client.shutdown(Shutdown::Both)
    });
    Ok(())
}
