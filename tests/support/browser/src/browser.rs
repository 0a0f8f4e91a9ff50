//! Drives headless Chromium through WebDriver.

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};

use crate::{JSON, Server, fetch, poll};

/// A host name under which the browser reaches 127.0.0.1. Unlike that address, the name counts as
/// insecure, so requests to it have no header `Sec-Fetch-Site`.
pub const SITE: &str = "flock.test";

/// A browser with one tab. Dropping this value kills the browser.
#[derive(Debug)]
pub struct Browser {
    session: String,
    screenshots: PathBuf,
    _driver: Server,
}

impl Browser {
    /// Starts a browser that keeps its files in `folder`, and its screenshots in
    /// `screenshots/NAME` there. Each browser needs its own `name`, because they can't share a
    /// profile.
    pub fn start(folder: &str, name: &str) -> Self {
        let scratch = |name: &str| emptied(Path::new(folder).join(name));
        let driver = start_driver();
        let profile = format!("--user-data-dir={}", scratch(&format!("chromium-{name}")).display());
        let names = format!(
            "--host-resolver-rules=MAP {SITE} 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"
        );
        let mut args = vec![
            &profile,
            "--headless",
            "--disable-gpu",
            "--disable-quic",
            "--no-first-run",
            "--disable-background-networking",
            "--disable-component-update",
            "--disable-sync",
            "--hide-scrollbars",
            "--no-proxy-server",
            &names,
        ];
        // Chromium's sandbox doesn't work for root.
        if Command::new("id").arg("-u").output().unwrap().stdout == b"0\n" {
            args.push("--no-sandbox");
        }
        let mut browser = Self {
            session: driver.url.clone(),
            screenshots: scratch(&format!("screenshots/{name}")),
            _driver: driver,
        };
        let wanted = json!({ "acceptInsecureCerts": true, "goog:chromeOptions": { "args": args }, "goog:loggingPrefs": { "browser": "SEVERE" } });
        let session =
            browser.post("session", &json!({ "capabilities": { "alwaysMatch": wanted } }));
        browser.session += &format!("/session/{}", session["sessionId"].as_str().unwrap());
        browser
    }

    /// Sends a WebDriver command. Panics if the command fails, for example because a script has
    /// opened a dialog.
    #[track_caller]
    pub fn post(&self, path: &str, body: &Value) -> Value {
        let (status, text) = fetch(&format!("{}/{path}", self.session), &[JSON], &body.to_string());
        assert_eq!(status, 200, "{path}: {text}\nfor {body}");
        serde_json::from_str::<Value>(&text).unwrap()["value"].take()
    }

    /// The question of the open dialog.
    pub fn question(&self) -> String {
        let (_, text) = fetch(&format!("{}/alert/text", self.session), &[], "");
        serde_json::from_str::<Value>(&text).unwrap()["value"].as_str().unwrap().to_owned()
    }

    /// The value of a JavaScript expression in the page.
    pub fn evaluate(&self, expression: &str) -> Value {
        self.post("execute/sync", &json!({ "script": format!("return {expression}"), "args": [] }))
    }

    /// The text of the first matching element. Empty if the element isn't visible.
    pub fn text(&self, selector: &str) -> String {
        let text = self.evaluate(&format!("(it => it?.checkVisibility() && (it.innerText ?? it.textContent))(document.querySelector({selector:?}))"));
        text.as_str().unwrap_or_default().to_owned()
    }

    /// Waits until the first matching element contains `text`.
    #[track_caller]
    pub fn wait_for(&self, selector: &str, text: &str) {
        poll(|| self.text(selector), |seen| seen.contains(text));
    }

    /// Waits until the first matching element shows a text and nothing covers it, and clicks it.
    ///
    /// The click is made in JavaScript. WebDriver's own click misses without an error if the layout
    /// shifts, as it does when a banner appears.
    #[track_caller]
    pub fn click(&self, selector: &str) {
        let script = "
            const it = document.querySelector(arguments[0]);
            if (!it?.checkVisibility() || !it.innerText) return 'not shown';
            if (it.matches(':disabled')) return 'disabled';
            it.scrollIntoView({ block: 'nearest', inline: 'nearest' });
            const { x, y, width, height } = it.getClientRects()[0];
            const above = document.elementFromPoint(x + width / 2, y + height / 2);
            if (!it.contains(above)) return `covered by ${above?.cloneNode().outerHTML}`;
            it.focus();
            it.click();";
        let command = json!({ "script": script, "args": [selector] });
        poll(|| self.post("execute/sync", &command), Value::is_null);
    }

    /// Sends keystrokes. `\t` presses Tab, and `\n` presses Enter.
    pub fn press(&self, keys: &str) {
        let keys = keys.replace('\t', "\u{e004}").replace('\n', "\u{e007}");
        let strokes = keys
            .chars()
            .flat_map(|key| ["keyDown", "keyUp"].map(|kind| json!({ "type": kind, "value": key })));
        let keyboard =
            json!({ "type": "key", "id": "keys", "actions": strokes.collect::<Value>() });
        self.post("actions", &json!({ "actions": [keyboard] }));
    }

    fn devtools(&self, command: &str, parameters: &Value) -> Value {
        self.post("goog/cdp/execute", &json!({ "cmd": command, "params": parameters }))
    }

    /// Sets the size of the window, and the colour scheme: `light` or `dark`.
    pub fn emulate(&self, (width, height): (u32, u32), scheme: &str) {
        // The scheme comes first, so that a page which has redrawn for the new size has both.
        let features = json!([{ "name": "prefers-color-scheme", "value": scheme }]);
        self.devtools("Emulation.setEmulatedMedia", &json!({ "features": features }));
        let screen =
            json!({ "width": width, "height": height, "deviceScaleFactor": 1, "mobile": false });
        self.devtools("Emulation.setDeviceMetricsOverride", &screen);
    }

    /// Saves a screenshot. Checks that the page fits the window, and that no name or text was rendered
    /// as HTML (XSS).
    #[track_caller]
    pub fn screenshot(&self, name: &str) {
        poll(
            || self.evaluate("document.documentElement.scrollWidth - innerWidth"),
            |excess| *excess == 0,
        );
        assert_eq!(self.evaluate("document.querySelectorAll('main img').length"), 0);
        let picture = self.devtools("Page.captureScreenshot", &json!({}));
        let png = data_encoding::BASE64.decode(picture["data"].as_str().unwrap().as_bytes());
        std::fs::write(self.screenshots.join(format!("{name}.png")), png.unwrap()).unwrap();
    }
}

/// Starts `chromedriver`, with retries: it chooses a port that is free for IPv6, and exits if that
/// port is in use for IPv4.
fn start_driver() -> Server {
    let attempt = |_| {
        let mut command = Command::new("chromedriver");
        command.arg("--port=0");
        Server::try_start(command, "successfully on port ")
    };
    (0..20).find_map(attempt).expect("chromedriver starts")
}

fn emptied(folder: PathBuf) -> PathBuf {
    let _ = std::fs::remove_dir_all(&folder);
    std::fs::create_dir_all(&folder).unwrap();
    folder
}
