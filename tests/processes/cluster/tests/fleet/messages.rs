//! While no nest dies, a fleet on default settings loses no message, doubles none, and keeps their order.

use std::time::Duration;
use std::{fs, thread};

use flock_tests::fleet::tally::Faults;
use flock_tests::fleet::{Order, Way};

use crate::{Fleet, TURN, keep_busy};

#[test]
fn a_fleet_of_2000_devices_loses_nothing() {
    run_fleet(2_000);
}

#[test]
#[ignore = "long: ten times the devices and the bursts"]
fn a_fleet_of_20000_devices_loses_nothing() {
    run_fleet(20_000);
}

fn run_fleet(devices: u32) {
    let _turn = TURN.lock();
    let mut fleet = Fleet::new(devices);
    (0..3).for_each(|_| fleet.add_nest());
    fleet.order(0, &Order::AwaitNests(3));
    fleet.order(0, &Order::WakeDevices);
    fleet.order_all(|| Order::Flow(Way::ALL.into()));
    let busy = keep_busy(thread::available_parallelism().map_or(1, usize::from));
    let burst = Order::Burst { count: devices / 10, bytes: 16 };

    fleet.step("bursts", |fleet| fleet.order(0, &burst));
    fleet.step("large messages", |fleet| {
        fleet.order(1, &Order::Burst { count: devices / 1000, bytes: 1 << 20 })
    });
    fleet.step("from three nests to four", Fleet::add_sending_nest);
    fleet.step("from four nests to two", |fleet| {
        fleet.order(2, &burst);
        (0..2).for_each(|_| fleet.retire_oldest());
    });
    fleet.step("a rolling restart", |fleet| {
        fleet.add_sending_nest();
        for _ in 0..3 {
            fleet.add_sending_nest();
            fleet.retire_oldest();
        }
    });
    fleet.step("broken connections", |fleet| {
        for nest in fleet.nests.iter().cycle().take(6) {
            nest.proxy.break_connections();
            thread::sleep(Duration::from_millis(500));
        }
    });
    for nest in 0..2 {
        fleet.step("a pause of 3 s", |fleet| {
            fleet.nests[nest].process.freeze().unwrap();
            thread::sleep(Duration::from_secs(3));
            fleet.nests[nest].process.thaw().unwrap();
        });
    }
    fleet.order_all(|| Order::Rest);
    drop(busy);
    let faults = fleet.faults_once(|faults, _| faults.lost.is_empty());
    assert_eq!(fs::read_to_string(fleet.file("warnings")).unwrap(), "");
    assert_eq!((faults, fleet.counted()), (Faults::default(), 0));
    let mut errors = fleet.reports.iter().flat_map(|report| &report.failed);
    assert_eq!(errors.find(|(.., error)| !error.contains("TimedOut")), None);

    fleet.step("a kill", |fleet| {
        (1..3).for_each(|nest| fleet.order(nest, &Order::Flow(Way::DIRECT.into())));
        fleet.order(1, &burst);
        fleet.nests.remove(0).process.kill();
        thread::sleep(Duration::from_secs(2));
    });
    fleet.order_all(|| Order::Rest);
    let lost = |faults: &Faults| faults.lost.values().sum::<u64>();
    let faults = fleet.faults_once(|faults, counted| lost(faults) <= counted);
    println!(
        "after the kill, {} casts are lost, and {} are counted",
        lost(&faults),
        fleet.counted()
    );
    assert!(lost(&faults) <= fleet.counted() && faults.doubled.is_empty(), "{faults:?}");
}
