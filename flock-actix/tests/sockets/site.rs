//! Both servers behind nginx, with the manual's configuration, and browsers that visit them.

use std::path::Path;

use flock_browser::{Balancer, Browser, Nginx, Server, is_installed};
use harness::Core;
use serde_json::{Value, json};

use crate::servers::{SERVERS, Servers};

pub(crate) const CONFIG: &str = include_str!("guide/nginx.conf");

pub(crate) struct Site {
    pub(crate) nginx: Server,
    pub(crate) servers: Servers,
    _core: Core,
}

pub(crate) struct Visitor {
    pub(crate) browser: Browser,
    pub(crate) cable: Balancer,
}

impl Site {
    pub(crate) fn start() -> Option<Self> {
        Self::with(CONFIG)
    }

    pub(crate) fn with(config: &str) -> Option<Self> {
        if !(Nginx::is_installed() && is_installed("chromedriver")) {
            return None;
        }
        let core = Core::take();
        let servers = Servers::start_all(&SERVERS);
        let [first, second] =
            SERVERS.map(|name| format!("unix:{}", servers.address(name).display()));
        let nginx = serve(Nginx::bind(), config, [&first, &second], servers.folder.path());
        Some(Self { nginx, servers, _core: core })
    }

    /// Opens the page. `label` names the browser's folder.
    pub(crate) fn visit(&self, label: &str, user: Option<&str>) -> Visitor {
        let visitor = Visitor {
            browser: Browser::start(env!("CARGO_TARGET_TMPDIR"), label),
            cable: Balancer::start(),
        };
        visitor.cable.lead_to(Some(&self.nginx.url));
        visitor.open("/empty");
        if let Some(user) = user {
            visitor.browser.evaluate(&format!("document.cookie = 'user={user}'"));
        }
        visitor.open("/");
        visitor
    }
}

impl Visitor {
    pub(crate) fn open(&self, path: &str) {
        self.browser.post("url", &json!({ "url": format!("{}{path}", self.cable.url) }));
    }

    /// Runs the body of an async function, which knows the page's socket as `room`.
    pub(crate) fn run(&self, code: &str) -> Value {
        self.browser
            .evaluate(&format!("import('/page.js').then(async ({{ room }}) => {{ {code} }})"))
    }
}

/// Replaces only the addresses in this configuration.
pub(crate) fn serve(nginx: Nginx, config: &str, nests: [&str; 2], folder: &Path) -> Server {
    let config = config.replace("127.0.0.1:8081", nests[0]).replace("127.0.0.1:8082", nests[1]);
    let (upstream, server) = config.split_once("server {\n    listen 80;").unwrap();
    let locations = server.trim_end().strip_suffix('}').unwrap();
    nginx.with_upstream(upstream.into()).serve(folder, locations)
}
