//! Compares the transfers with the books that the store has when all outboxes are empty.

use std::collections::BTreeMap;

use flock_workloads::findings::{Findings, Rule};

use crate::protocol::{ACCOUNTS, Book, Transfer};

/// `transfers` says for each whether it was acknowledged.
pub(crate) fn check(transfers: &[(Transfer, bool)], books: &[Book], findings: &mut Findings) {
    let total: i64 = books.iter().map(|book| book.cents).sum();
    if total != 0 {
        findings.add(Rule::Conserved, format_args!("all accounts have {total} cents"));
    }
    let mut lines = BTreeMap::<_, Vec<_>>::new();
    for (account, book) in books.iter().enumerate() {
        if book.cents != book.lines.iter().map(|(_, cents)| cents).sum::<i64>() {
            findings
                .add(Rule::Conserved, format_args!("the lines of account {account} don't add up"));
        }
        if book.out_of_order > 0 {
            findings.add(Rule::InOrder, format_args!("{} at account {account}", book.out_of_order));
        }
        book.lines
            .iter()
            .for_each(|(id, cents)| lines.entry(*id).or_default().push((*cents, account)));
    }
    for (transfer @ Transfer { id, payer, payee, cents }, is_acknowledged) in transfers {
        let mut found = lines.remove(id).unwrap_or_default();
        found.sort_unstable();
        let receiver = if *payee < ACCOUNTS { payee } else { payer };
        if found != [(-cents, *payer), (*cents, *receiver)]
            && (*is_acknowledged || !found.is_empty())
        {
            findings.add(Rule::Conserved, format_args!("{transfer:?} has the lines {found:?}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::audit::*;

    /// The rules that are broken by a transfer of 5 cents from account 0, and these lines of two accounts.
    fn broken(payee: usize, is_acknowledged: bool, lines: [&[i64]; 2]) -> Vec<Rule> {
        let book = |lines: &[i64]| Book {
            cents: lines.iter().sum(),
            lines: lines.iter().map(|cents| (7, *cents)).collect(),
            ..Book::default()
        };
        let (transfer, mut findings) =
            (Transfer { id: 7, payer: 0, payee, cents: 5 }, Findings::default());
        check(&[(transfer, is_acknowledged)], &lines.map(book), &mut findings);
        findings.broken.into_keys().collect()
    }

    #[test]
    fn a_transfer_has_both_its_lines_once_or_none_if_it_was_not_acknowledged() {
        assert_eq!(broken(1, true, [&[-5], &[5]]), []);
        assert_eq!(broken(1, false, [&[], &[]]), []);
        assert_eq!(broken(ACCOUNTS, true, [&[-5, 5], &[]]), []);
        for wrong in
            [[&[][..], &[]], [&[-5], &[]], [&[-5], &[10]], [&[-10], &[10]], [&[-5, 5], &[]]]
        {
            assert_eq!(broken(1, true, wrong), [Rule::Conserved], "{wrong:?}");
        }
    }
}
