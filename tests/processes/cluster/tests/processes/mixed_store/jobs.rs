//! Jobs beside a nest of version 0.1.2, which can't read a row that has one.

use flock_tests::Release;
use flock_tests::protocol::Journal;
use flock_tests::protocol::JournalCommand::{Read, Run};

use crate::mixed_store::format_3::with_a_bird_on_each;
use crate::mixed_store::pair::{BOTH, on_each_store_with};

#[test]
#[ignore = "long: needs version 0.1.2"]
fn jobs_are_refused_until_the_old_nest_has_left_and_it_can_return_once_they_have_ended() {
    on_each_store_with(Release::V0_1_2, |pair| {
        let ([old, new], (mut pair, [_, bird])) = (BOTH, with_a_bird_on_each(pair));
        let before = pair.stored(&bird);
        let error = pair.ask::<()>(new, &bird, Run("refused".into())).unwrap_err();
        assert!(
            [old, "without jobs", "upgrade all"].iter().all(|word| error.contains(word)),
            "{error}"
        );
        assert_eq!(pair.stored(&bird), before);

        pair.nests.leave(old);
        pair.until(new, &bird, Run("done".into()), |(): &()| true);
        pair.until(new, &bird, Read, |journal: &Journal| journal.lines == ["done"]);

        pair.nests.leave(new);
        pair.join(old);
        assert_eq!(pair.read(old, &bird).lines, ["done"]);
    });
}
