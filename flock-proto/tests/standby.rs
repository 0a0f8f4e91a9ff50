//! Tests in which a nest dies while its birds' checkpoints are on other nests.

use std::time::Duration;

use bytes::Bytes;
use flock_proto::Input;

use crate::direct::Direct;

/// Nest 1 dies while its birds are moving to nest 2. Nest 2 already owns these birds, but must wait
/// for their checkpoints from nest 0 before it hatches them.
#[test]
fn birds_keep_their_checkpoints_if_their_nest_dies_before_it_hands_them_over() {
    let mut flock = Direct::of(2);
    for name in flock.names_of(1, "robin", 30) {
        flock.start_from(1, &name, 1);
    }
    flock.pass(Duration::from_millis(100));
    let birds = flock.hatching.clone();
    flock.hatch();
    let state = Bytes::from_static(b"acknowledged");
    for (at, name, fence) in birds {
        flock.feed(
            at,
            Input::Checkpoint { name, fence, number: 1, snapshot: Some(state.clone().into()) },
        );
    }
    flock.bring();
    assert_eq!(flock.nest(0).copies().0, 30);

    flock.add(Duration::ZERO, |_, _| {});
    flock.come_up();
    flock.pass(Duration::from_secs(1));
    assert!(!flock.departing.is_empty(), "no hand-over has begun");
    flock.kill(1);
    flock.pass(Duration::from_secs(2));

    assert_eq!(flock.hatching.len(), 30);
    for (_, name, _) in &flock.hatching {
        assert_eq!(flock.restored.get(name), Some(&state), "{name}");
    }
}
