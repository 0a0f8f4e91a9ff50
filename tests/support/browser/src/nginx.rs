//! Runs nginx as a reverse proxy.

use std::fs;
use std::net::TcpListener;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::process::Command;

use crate::{SITE, Server, is_available};

/// An nginx that has its port, but doesn't run yet. It can't report a port that it has picked itself.
#[derive(Debug)]
pub struct Nginx {
    listener: TcpListener,
    /// The certificate and its key.
    tls: Option<[String; 2]>,
    upstream: String,
}

impl Nginx {
    /// See [`is_available`].
    pub fn is_installed() -> bool {
        is_available("nginx", command().arg("-v"))
    }

    /// Takes a free port.
    pub fn bind() -> Self {
        Self {
            listener: TcpListener::bind("127.0.0.1:0").unwrap(),
            tls: None,
            upstream: String::new(),
        }
    }

    /// Serves HTTPS, with a certificate and its key in PEM.
    pub fn with_tls(self, certificate: String, key: String) -> Self {
        Self { tls: Some([certificate, key]), ..self }
    }

    /// Adds an `upstream` block.
    pub fn with_upstream(self, block: String) -> Self {
        Self { upstream: block, ..self }
    }

    /// The origin under which the browser sees nginx.
    pub fn origin(&self) -> String {
        format!("{}://{SITE}:{}", self.scheme(), self.listener.local_addr().unwrap().port())
    }

    /// Starts nginx with these lines in its `server` block. It keeps its files in `folder`.
    pub fn serve(self, folder: &Path, locations: &str) -> Server {
        let (address, scheme) = (self.listener.local_addr().unwrap(), self.scheme());
        let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
            .map(|kind| format!("{kind}_temp_path {kind};"))
            .concat();
        let tls = self.tls.map_or("", |pems| {
            fs::write(folder.join("site.pem"), pems.concat()).unwrap();
            " ssl; ssl_certificate site.pem; ssl_certificate_key site.pem"
        });
        let config = format!(
            "daemon off; pid nginx.pid; events {{}}
             http {{ access_log off; proxy_max_temp_file_size 0; {temporary} {}
                server {{ listen {address}{tls}; {locations} }} }}",
            self.upstream
        );
        fs::write(folder.join("nginx.conf"), config).unwrap();
        self.listener.set_nonblocking(true).unwrap();
        let mut command = command();
        command.args(["-e", "error.log", "-c", "nginx.conf", "-p"]).arg(folder);
        // The variable lists the file descriptors of sockets that nginx takes over.
        command.env("NGINX", "0;").stdin(OwnedFd::from(self.listener));
        Server::at(command, format!("{scheme}://{address}"))
    }

    fn scheme(&self) -> &'static str {
        if self.tls.is_some() { "https" } else { "http" }
    }
}

/// Debian installs nginx in a folder that only root has in its path.
fn command() -> Command {
    let mut command = Command::new("nginx");
    command.env("PATH", format!("{}:/usr/sbin", std::env::var("PATH").unwrap_or_default()));
    command
}
