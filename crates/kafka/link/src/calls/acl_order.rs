//! The order in which ACLs can be created without giving a user too many rights.

use super::Acl;

/// What to do with ACLs that the standby lacks.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct AclPlan<'a> {
    /// The deny ACLs, which are copied first.
    pub denials: Vec<&'a Acl>,
    /// The allow ACLs, which are copied second.
    pub rights: Vec<&'a Acl>,
    /// The ACLs that are not copied.
    pub left: Vec<&'a Acl>,
}

/// Decides which of the ACLs that a standby lacks are copied, and in which order. `may_copy` says that for one ACL by itself.
pub fn sort_acls(missing: Vec<&Acl>, may_copy: impl Fn(&Acl) -> bool) -> AclPlan<'_> {
    let mut sorted = AclPlan::default();
    let (denials, rights): (Vec<&Acl>, Vec<&Acl>) = missing.into_iter().partition(|acl| acl.denies());
    // A denial for all users would shut out the mirror too.
    (sorted.left, sorted.denials) =
        denials.into_iter().partition(|acl| acl.is_for_all_users() || !may_copy(acl));
    let denied = sorted.left.clone();
    for acl in rights {
        // Without the denial, the right would be larger than on the active cluster.
        let is_limited = denied.iter().any(|denial| denial.limits(acl));
        let copied = !is_limited && may_copy(acl);
        if copied { sorted.rights.push(acl) } else { sorted.left.push(acl) }
    }
    sorted
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::calls::acl::tests::acl;

    /// Sorts ACLs in words. Those of the topic `other` are not safe.
    fn sorted(missing: &[&str]) -> [String; 3] {
        let missing: Vec<Acl> = missing.iter().map(|words| acl(words)).collect();
        let is_other = acl("Read on topic other for User:a").pattern;
        let sorted =
            sort_acls(missing.iter().collect(), |acl| acl.pattern != is_other && !acl.is_about_changes());
        [sorted.denials, sorted.rights, sorted.left]
            .map(|acls| acls.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "))
    }

    #[test]
    fn rights_to_read_are_copied_and_rights_to_change_topics_are_left() {
        let (read, write) = ("Read on topic orders for User:a", "Write on topic orders for User:a");
        let (deny, group) = ("no Read on topic orders for User:b", "All on group * for User:a");
        let found = sorted(&[write, read, group, deny, "Read on topic other for User:a"]);
        assert_eq!(found[0], deny);
        assert_eq!(found[1], format!("{read}, {group}"));
        assert_eq!(found[2], format!("{write}, Read on topic other for User:a"));
    }

    #[test]
    fn no_right_is_copied_without_the_denial_that_limits_it() {
        let deny = "no Read on topic clicks-* for User:* from 10.0.0.1";
        let (limited, free) = ("Read on topic clicks-eu for User:a", "Read on topic orders for User:a");
        assert_eq!(
            sorted(&[limited, free, deny]),
            [String::new(), free.into(), format!("{deny}, {limited}")]
        );
    }
}
