//! The manual's page in two browsers, behind nginx with one server on actix-web and one on axum.

use flock_browser::{fetch, poll};
use serde_json::json;

use crate::servers::SERVERS;
use crate::site::{CONFIG, Site, Visitor};

impl Visitor {
    fn begin_to_write(&self) {
        self.browser.evaluate(&format!("(async () => {{ {} }})()", include_str!("writer.js")));
    }

    fn count(&self, what: &str) -> u64 {
        self.browser.evaluate(&format!("writer.{what}")).as_u64().unwrap()
    }

    /// Waits until lines that aren't written yet have been acknowledged.
    #[track_caller]
    fn goes_on(&self) {
        let sent = self.count("sent");
        poll(|| self.count("acknowledged"), |acknowledged| *acknowledged > sent + 5);
    }

    #[track_caller]
    fn stop_writing(&self) -> u64 {
        self.browser.evaluate("writer.stop()");
        let sent = self.count("sent");
        let open = || sent - self.count("acknowledged") - self.count("failed.length");
        poll(open, |open| *open == 0);
        assert_eq!(self.browser.evaluate("[writer.failed, writer.overtaken]"), json!([[], []]));
        sent
    }

    fn lines(&self) -> Vec<String> {
        let lines = self.browser.evaluate("document.getElementById('lines').textContent");
        lines.as_str().unwrap().lines().map(String::from).collect()
    }
}

#[test]
#[ignore = "needs nginx and a browser"]
fn two_browsers_end_with_one_history_after_kills_a_deploy_an_offline_spell_and_a_revocation() {
    let Some(mut site) = Site::start() else { return };
    let ada = site.visit("sockets-ada", Some("ada"));
    let bob = site.visit("sockets-bob", Some("bob"));
    let both = [&ada, &bob];
    let both_go_on = || both.iter().for_each(|browser| browser.goes_on());
    for visitor in both {
        visitor.browser.wait_for("#people", "ada, bob");
        visitor.begin_to_write();
    }
    both_go_on();

    // Each server has its turn, so each socket and the room lose their process.
    for name in SERVERS {
        drop(site.servers.take(name));
        both_go_on();
        site.servers.start(name);
    }
    for name in SERVERS {
        site.servers.restart(name);
        both_go_on();
    }
    assert!(
        both.iter().all(|browser| browser.count("sockets") >= 2),
        "a browser never had to reconnect"
    );

    bob.cable.cut();
    poll(|| ada.browser.text("#people"), |people| people == "ada");
    poll(|| bob.count("sent") - bob.count("acknowledged"), |waiting| *waiting > 50);
    ada.run("await room.send({ rename: 'Renamed meanwhile' })");
    ada.goes_on();
    bob.cable.lead_to(Some(&site.nginx.url));
    bob.browser.wait_for("#title", "Renamed meanwhile");
    both_go_on();
    bob.run("room.signal({ x: 3, y: 4 })");
    ada.browser.wait_for("#cursor", "bob points at 3, 4");

    let sent = both.map(Visitor::stop_writing);
    let all = poll(|| ada.lines(), |lines| lines.len() as u64 >= sent.iter().sum());
    poll(|| bob.lines(), |lines| *lines == all);
    for (user, sent) in ["ada: ", "bob: "].into_iter().zip(sent) {
        let own: Vec<u64> =
            all.iter().filter_map(|line| line.strip_prefix(user)?.parse().ok()).collect();
        assert_eq!(own, Vec::from_iter(0..sent), "the lines of {user}");
    }

    ada.browser.wait_for("#people", "ada, bob");
    ada.browser.evaluate("writer.people.clear()");
    let sockets = bob.count("sockets");
    assert_eq!(fetch(&format!("{}/ban", site.nginx.url), &[], "bob").0, 200);
    bob.browser.wait_for("#status", "ended: refused");
    poll(|| ada.browser.text("#people"), |people| people == "ada");
    let lists = ada.browser.evaluate("[...writer.people].filter((it) => !it.includes('ada'))");
    assert_eq!(lists, json!([]), "the list of people has flickered");
    assert_eq!(bob.run("return room.send({ rename: 'x' }).catch((it) => it.status)"), 410);
    assert_eq!(bob.count("sockets"), sockets, "the revoked client has connected again");
    assert_eq!([ada.lines(), bob.lines()], [all.clone(), all]);
    ada.browser.screenshot("end");
}

#[test]
#[ignore = "needs nginx and a browser"]
fn the_client_learns_why_its_handler_refuses_it_and_keeps_whispers_and_errors_apart() {
    let Some(site) = Site::start() else { return };
    let visitor = site.visit("sockets-alone", None);
    visitor.browser.wait_for("#status", "ended: please log in");

    let log_in = |user: &str| {
        visitor.browser.evaluate(&format!("document.cookie = 'user={user}'"));
        visitor.open("/");
        visitor.browser.wait_for("#status", "live");
    };
    log_in("ada");
    visitor.run("await room.send({ say: { to: 'bob', text: 'psst' } })");
    visitor.browser.evaluate("document.getElementById('text').focus()");
    visitor.browser.press("<b>typed</b>\n");
    poll(|| visitor.lines(), |lines| *lines == ["ada: psst", "ada: <b>typed</b>"]);
    let statuses = visitor.run(
        "const commands = [{ nonsense: 1 }, { rename: 'x'.repeat(70_000) }, { rename: '\\ud800' }];
         return Promise.all(commands.map((it) => room.send(it).catch((error) => error.status)))",
    );
    assert_eq!(statuses, json!([400, 413, 400]));
    let mistyped = visitor.run(
        "const { connect } = await import('/flock.js');
         return new Promise((done) => connect('/roms/7', { onStatus: (_, why) => why?.status === 404 && done(why.message) }))",
    );
    assert_eq!(mistyped, "the server answers with 404");
    log_in("cy");
    assert_eq!(visitor.lines(), ["ada: <b>typed</b>"]);
}

#[test]
#[ignore = "needs nginx and a browser"]
fn the_released_client_works_with_the_current_servers_across_a_deploy() {
    let Some(mut site) = Site::start() else { return };
    let ada = site.visit("sockets-released", Some("ada"));
    ada.open("/released");
    ada.browser.wait_for("#people", "ada");
    let is_released = "return room instanceof (await import('/released.js')).Socket";
    assert_eq!(ada.run(is_released), true);

    ada.begin_to_write();
    ada.goes_on();
    for name in SERVERS {
        site.servers.restart(name);
        ada.goes_on();
    }
    let sent = ada.stop_writing();
    assert!(ada.count("sockets") >= 1, "the browser never had to reconnect");
    assert_eq!(ada.lines(), Vec::from_iter((0..sent).map(|number| format!("ada: {number}"))));

    ada.run("await room.send({ rename: 'Renamed' })");
    ada.browser.wait_for("#title", "Renamed");
    assert_eq!(ada.run("return room.send({ nonsense: 1 }).catch((it) => it.status)"), 400);
    let position = ada.run(
        "const { connect } = await import(`${location.pathname}.js`);
         return new Promise((done) => {
             const other = connect('/rooms/7', { last: 1, onItem: (_, position) => done(position) });
             setInterval(() => other.signal({ x: 3, y: 4 }), 100);
         })",
    );
    assert_eq!(position, sent - 1);
    ada.browser.wait_for("#cursor", "ada points at 3, 4");
    assert_eq!(fetch(&format!("{}/ban", site.nginx.url), &[], "ada").0, 200);
    ada.browser.wait_for("#status", "ended: refused");
    assert_eq!(ada.run("return room.send({ rename: 'x' }).catch((it) => it.status)"), 410);
}

#[test]
#[ignore = "needs nginx and a browser"]
fn a_tab_ends_instead_of_going_on_as_the_user_who_has_logged_in_meanwhile() {
    let Some(site) = Site::start() else { return };
    let tab = site.visit("sockets-switch", Some("ada"));
    tab.run("await room.send({ say: { text: 'early' } })");
    tab.cable.cut();
    tab.browser.wait_for("#status", "reconnecting");
    tab.run("window.outcome = room.send({ say: { text: 'stranded' } }).catch((it) => it.status)");
    tab.browser.evaluate("document.cookie = 'user=bob'");
    tab.cable.lead_to(Some(&site.nginx.url));
    assert_eq!(tab.run("return outcome"), 409);
    tab.browser.wait_for("#status", "ended: another user has logged in");

    tab.open("/");
    tab.run("await room.send({ say: { text: 'own' } })");
    assert_eq!(tab.lines(), ["ada: early", "bob: own"]);
}

#[test]
#[ignore = "needs nginx and a browser"]
fn what_a_page_sends_while_it_is_left_reloaded_or_closed_takes_effect() {
    const SAVE: &str = "
        const save = (text) => room.send({ say: { text } });
        await save('live');
        addEventListener('pagehide', () => save('pagehide'), { once: true });
        document.addEventListener('visibilitychange', () => save('hidden'), { once: true });";
    let Some(site) = Site::start() else { return };
    let bob = site.visit("sockets-stays", Some("bob"));
    let ada = site.visit("sockets-leaves", Some("ada"));
    let are_saved = |times: usize| {
        for line in ["ada: pagehide", "ada: hidden"] {
            poll(
                || bob.lines(),
                |lines| lines.iter().filter(|shown| *shown == line).count() == times,
            );
        }
    };

    ada.run(SAVE);
    bob.browser.wait_for("#people", "ada");
    ada.browser.evaluate("window.isCached = true");
    ada.open("/empty");
    are_saved(1);
    poll(|| bob.browser.text("#people"), |people| people == "bob");
    ada.browser.post("back", &json!({}));
    assert_eq!(ada.browser.evaluate("window.isCached"), true);

    ada.run(SAVE);
    ada.browser.post("refresh", &json!({}));
    are_saved(2);

    ada.run(SAVE);
    ada.browser.post("window/new", &json!({ "type": "window" }));
    ada.browser.post("goog/cdp/execute", &json!({ "cmd": "Page.close", "params": {} }));
    are_saved(3);
}

#[test]
#[ignore = "needs nginx and a browser"]
fn behind_a_proxy_that_replaces_the_host_the_client_names_that_cause_and_ends() {
    let config = CONFIG.replace("proxy_set_header Host $http_host;", "");
    let Some(site) = Site::with(&config) else { return };
    let ada = site.visit("sockets-host", Some("ada"));
    let cause = "the page comes from another origin, or a proxy has replaced the header Host";
    ada.browser.wait_for("#status", &format!("ended: {cause}"));
}
