//! Tests the console in Chromium behind nginx, with the configurations that the security guide
//! prints or links to. Only their ports and directories are replaced.
//! `clients/console/login_proxy.js` drives the browser.

use std::fs;
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

use oxkeeper_compat_tests::servers::subject::{
    Options, Server, Subject, TemporaryDirectory, free_port, oxkeeper_binary,
};
use oxkeeper_compat_tests::servers::tools::run;
use oxkeeper_compat_tests::support::paths::{target_directory, workspace};
use oxkeeper_testkit::launcher::parse_settings;
use oxkeeper_testkit::manual::{self, Page};
use oxkeeper_testkit::{ChildGuard, wait_until};

const GUIDE: &str = "docs/operate/security.md";
const SECTION: &str = "Put the console behind a login proxy";

/// Creates the files that the guide names, Chromium's certificate store, and a protected znode.
const SETUP: &str = r#"
"$OXKEEPER" certs --member zk1.example.com --client alice
cp certs/member-*.pem console.pem
cp certs/member-*.pem console.key
cp certs/ca.pem operators-ca.pem
echo 'alice:{PLAIN}wonderland' > console.htpasswd

mkdir -p .pki/nssdb
certutil -d sql:.pki/nssdb -N --empty-password
certutil -d sql:.pki/nssdb -A -n ca -t C,, -i certs/ca.pem
openssl pkcs12 -export -in certs/client-alice.pem -out alice.p12 -passout pass:alice
pk12util -d sql:.pki/nssdb -i alice.p12 -W alice

ops="digest:$("$OXKEEPER" digest 'ops:pä€ss'):cdrwa"
"$OXKEEPER" cli -server "$SERVER" create /protected classified "$ops"
"$OXKEEPER" cli -server "$SERVER" create /by-address classified ip:10.1.2.3:r
"$OXKEEPER" cli -server "$SERVER" setAcl / "$ops,world:anyone:r"
"#;

/// Servers that the guide does not print. `PLAIN` is a careless proxy: it has no TLS, replaces
/// `Host` and forwards `Authorization`. `OTHER` is the sign-on service and a foreign site.
const OTHER_SERVERS: &str = r#"
server {
    listen 127.0.0.1:PLAIN;
    auth_basic "Oxkeeper";
    auth_basic_user_file /etc/nginx/console.htpasswd;

    location /zk1/ {
        proxy_pass http://127.0.0.1:8080/;
        proxy_set_header X-Forwarded-Host $http_host;
        proxy_set_header X-Forwarded-For 10.1.2.3;
    }
    location /default/ {
        proxy_pass http://127.0.0.1:8080/;
    }
    location /partly/ {
        return 401;
    }
    location ~ ^/partly/(|api/health)$ {
        proxy_pass http://127.0.0.1:8080/$1;
    }
    location /failing/ {
        if ($cookie_status = 200) { return 200 "Log in"; }
        if ($cookie_status = 401) { return 401; }
        if ($cookie_status = 403) { return 403; }
        if ($cookie_status = 502) { return 502; }
        proxy_pass http://127.0.0.1:8080/;
    }
}
server {
    listen 127.0.0.1:OTHER;

    location = /oauth2/auth {
        if ($http_x_oxkeeper_authorization) { return 500; }
        if ($cookie_sso != alice) { return 401; }
        return 204;
    }
    location / {
        return 200 "Another site";
    }
}
"#;

/// The ports of the AdminServer and of nginx's servers.
struct Ports {
    admin: u16,
    basic: u16,
    certificate: u16,
    cookie: u16,
    plain: u16,
    other: u16,
}

fn guide_blocks(language: &str) -> Vec<String> {
    let text = fs::read_to_string(workspace().join(GUIDE)).expect(GUIDE);
    let page = Page::parse(GUIDE, &text);
    let blocks = page.examples(language).filter(|block| block.section == SECTION);
    blocks.map(|block| block.text.clone()).collect()
}

fn start_server(admin_port: u16) -> Server {
    let mut options = Options::test_defaults()
        .line("admin.enableServer", "true")
        .line("admin.serverPort", &admin_port.to_string())
        .line("oxkeeper.console.edit", "true");
    for (key, value) in parse_settings(&guide_blocks("properties").concat()) {
        options = options.line(key, value);
    }
    Server::start(Subject::Oxkeeper, &options)
}

/// Returns the guide's server once for each kind of login, and [`OTHER_SERVERS`].
fn nginx_servers(ports: &Ports, directory: &Path) -> String {
    let [basic] = guide_blocks("nginx").try_into().expect("one block");
    let [certificate, cookie] = ["client-certificate", "single-sign-on"]
        .map(|name| manual::read(&format!("packaging/nginx/{name}.conf")));
    let basic_lines: Vec<&str> = basic.lines().filter(|line| line.contains("auth_basic")).collect();
    let basic_lines = basic_lines.join("\n");

    let mut servers = OTHER_SERVERS
        .replace("PLAIN", &ports.plain.to_string())
        .replace("OTHER", &ports.other.to_string());
    for (port, login) in
        [(ports.basic, &basic_lines), (ports.certificate, &certificate), (ports.cookie, &cookie)]
    {
        let server = basic.replace(&basic_lines, login);
        servers += &server.replace("listen 443 ", &format!("listen 127.0.0.1:{port} "));
    }

    servers
        .replace(":8080/", &format!(":{}/", ports.admin))
        .replace(":4180/", &format!(":{}/", ports.other))
        .replace("/etc/nginx", &directory.display().to_string())
}

fn start_nginx(ports: &Ports, directory: &Path) -> ChildGuard {
    // Without a master process, no worker outlives the guard.
    let mut text = "daemon off; master_process off; pid nginx.pid; events {}\n".to_owned();
    text += "http { access_log off; default_type text/html;\n";
    for module in ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"] {
        text += &format!("{module}_temp_path {module};\n");
    }
    text += &nginx_servers(ports, directory);
    text += "}\n";
    fs::write(directory.join("nginx.conf"), text).expect("nginx.conf");

    let mut command = Command::new("/usr/sbin/nginx");
    command.args(["-e", "stderr", "-c", "nginx.conf", "-p"]).arg(directory);
    let mut nginx = ChildGuard::spawn(&mut command);
    wait_until("nginx", || {
        assert!(nginx.is_running(), "nginx has exited");
        TcpStream::connect(("127.0.0.1", ports.cookie)).is_ok()
    });
    nginx
}

fn run_successfully(command: Command, directory: &Path) -> String {
    let outcome = run(command, directory, "");
    assert_eq!(outcome.code, Some(0), "{}{}", outcome.output, outcome.errors);
    outcome.output
}

#[test]
fn console_works_behind_the_nginx_of_the_guide() {
    let directory = TemporaryDirectory::new();
    let ports = Ports {
        admin: free_port(),
        basic: free_port(),
        certificate: free_port(),
        cookie: free_port(),
        plain: free_port(),
        other: free_port(),
    };
    let server = start_server(ports.admin);

    let mut setup = Command::new("sh");
    setup.args(["-ec", SETUP]);
    setup.env("OXKEEPER", oxkeeper_binary()).env("SERVER", server.address().to_string());
    run_successfully(setup, &directory.path);
    let _nginx = start_nginx(&ports, &directory.path);

    let arguments = [ports.basic, ports.certificate, ports.cookie, ports.plain, ports.other];
    let mut browser = Command::new("node");
    browser.arg(workspace().join("compat-tests/clients/console/login_proxy.js"));
    browser.args(arguments.map(|port| port.to_string()));
    browser.env("NODE_PATH", target_directory().join("clients/console/node_modules"));
    browser.env("HOME", &directory.path);
    let output = run_successfully(browser, &directory.path);
    assert!(output.contains("the console works"), "{output}");
}
