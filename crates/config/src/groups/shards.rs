//! `[[redis.shard]]`: each shard of a Redis Cluster becomes a group, with the settings of the table above it.

use super::{REDIS_MEMBER, read_members};
use crate::section::{Section, ValueError, integer};
use primacy_core::{GroupKind, GroupName, GroupSpec, MemberSpec, Shard};
use std::collections::BTreeMap;

pub(super) struct ShardTable {
    name: GroupName,
    number: u16,
    members: Vec<MemberSpec>,
}

impl ShardTable {
    pub(super) fn into_spec(self, whole: &GroupSpec) -> GroupSpec {
        let mut spec = GroupSpec { name: self.name, members: self.members, ..whole.clone() };
        if let GroupKind::Redis(redis) = &mut spec.kind {
            redis.shard = Some(Shard { cluster: whole.name.clone(), number: self.number });
        }
        spec
    }
}

/// All shards, or none if one cannot be read.
pub(super) fn read(whole: &Section<'_>, cluster: Option<&GroupName>) -> Option<Vec<ShardTable>> {
    let listed = whole.sections("shard");
    for (key, remedy) in [
        ("member", "write each member below its shard, as [[redis.shard.member]]"),
        ("sentinel_name", "remove it: clients of Sentinel cannot use a Redis Cluster"),
    ] {
        if !listed.is_empty() && !whole.lists_none(key) {
            whole.wrong(key, ValueError::new("it is set, and the table has shards", remedy));
        }
    }
    let expected = listed.len();
    let shards: Vec<_> = listed.into_iter().filter_map(|section| read_one(section, cluster)).collect();
    (shards.len() == expected).then_some(shards)
}

/// In `after`, the name of a Redis Cluster stands for all its shards.
pub(super) fn expand_after(groups: &mut [GroupSpec]) {
    let mut clusters = BTreeMap::<GroupName, Vec<GroupName>>::new();
    for (shard, name) in groups.iter().filter_map(|group| Some((group.shard()?, &group.name))) {
        clusters.entry(shard.cluster.clone()).or_default().push(name.clone());
    }
    for group in groups {
        let names = std::mem::take(&mut group.policy.after).into_iter();
        group.policy.after =
            names.flat_map(|name| clusters.get(&name).cloned().unwrap_or_else(|| vec![name])).collect();
    }
}

fn read_one(mut section: Section<'_>, cluster: Option<&GroupName>) -> Option<ShardTable> {
    let (least, most) = Shard::NUMBERS.into_inner();
    let number = section.required("number", "number = 1", |v| integer(v, least.into(), most.into()));
    let name = cluster.zip(number).and_then(|(cluster, number)| {
        let too_long =
            || ValueError::new(format!("{cluster}-{number} is too long for a name"), "shorten `name`");
        GroupName::new(format!("{cluster}-{number}")).map_err(|_| section.wrong("number", too_long())).ok()
    });
    if let Some(name) = &name {
        section.rename(format!("redis.{name}"));
    }
    let members = read_members(&section, &REDIS_MEMBER, None);
    section.finish();
    Some(ShardTable { name: name?, number: number? as u16, members: members? })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use crate::{GroupsFile, rewrite};
    use primacy_core::Settings;

    const FILE: &str = r#"# All shards.
[[redis]]
name = "shop"
rto = "3s"
[[redis.shard]]
number = 1
member = [{ name = "a", site = "east", address = "localhost:1" }, { name = "b", site = "west", address = "localhost:2" }]
[[redis.shard]]
number = 7
member = [{ name = "a", site = "east", address = "localhost:3" }, { name = "b", site = "west", address = "localhost:4" }]
[[endpoint]]
name = "model"
after = ["shop"]
member = [{ name = "a", site = "east", address = "localhost:5" }, { name = "b", site = "west", address = "localhost:6" }]
# The end.
"#;

    #[test]
    fn shards_share_their_settings_also_in_a_rewritten_file() {
        let groups = GroupsFile::parse(FILE).unwrap();
        assert_eq!(format!("{:?}", groups[2].policy.after), "[shop-1, shop-7]");
        assert_eq!((groups[1].policy.rto_ms, groups[1].shard().unwrap().number), (Some(3_000), 7));
        for before in ["", FILE] {
            let text = rewrite::groups(before, &groups, &Settings::default()).unwrap();
            assert_eq!(GroupsFile::parse(&text).unwrap(), groups);
            assert_eq!(
                (text.matches("rto").count(), text.contains("# All shards.")),
                (1, before == FILE),
                "{text}"
            );
        }
    }

    #[test]
    fn a_new_shard_joins_its_table_and_all_other_lines_stay() {
        let mut members = GroupsFile::parse(FILE).unwrap().remove(0).members;
        for member in &mut members {
            member.address.port += 10;
        }
        for (cluster, rto_ms) in [("shop", Some(3_000)), ("other", None)] {
            let text = rewrite::with_shard(FILE, &cluster.parse().unwrap(), 2, &members);
            let new = GroupsFile::parse(&text).unwrap().remove(2);
            assert_eq!((new.name.to_string(), new.policy.rto_ms), (format!("{cluster}-2"), rto_ms));
            assert!(FILE.lines().all(|line| text.contains(line)), "{text}");
        }
    }

    #[test]
    fn a_mistake_in_a_shard_is_named_by_its_key() {
        for (right, wrong, key) in [
            ("number = 7", "number = 0", "redis.shop.shard[1].number"),
            ("number = 7", "number = 1", "redis.shop-1"),
            ("number = 7", "number = 7\nrto = \"1s\"", "redis.shop-7.rto"),
            ("rto =", "sentinel_name =", "redis.shop.sentinel_name"),
        ] {
            let problems = GroupsFile::parse(&FILE.replace(right, wrong)).unwrap_err().0;
            assert!(problems[0].key.starts_with(key), "{problems:?}");
        }
    }
}
