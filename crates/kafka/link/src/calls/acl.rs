//! Single ACLs of topics, groups, transactional ids and the cluster, to compare and copy them.

use super::acls::{ALL_OPERATIONS, ALL_USERS, ALLOW, AclPattern, DENY, EVERYWHERE, LITERAL, TOPIC, all_of};
use super::{WITHIN, fingerprint, text};
use crate::link::{Cluster, LinkError};
use futures::future::BoxFuture;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::{CreateAclsRequest, DeleteAclsRequest};
use std::collections::BTreeSet;
use std::fmt;

/// Numbers of the protocol: resource types, and operations.
const ANY_RESOURCE: i8 = 1;
const GROUP: i8 = 3;
const CLUSTER: i8 = 4;
const TRANSACTIONAL_ID: i8 = 5;
const ANY_OPERATION: i8 = 1;
const READ: i8 = 3;
const DESCRIBE: i8 = 8;
const DESCRIBE_CONFIGS: i8 = 10;

/// The names of the operations, by number.
const OPERATIONS: [(i8, &str); 11] = [
    (ALL_OPERATIONS, "All"),
    (READ, "Read"),
    (4, "Write"),
    (5, "Create"),
    (6, "Delete"),
    (7, "Alter"),
    (DESCRIBE, "Describe"),
    (9, "ClusterAction"),
    (DESCRIBE_CONFIGS, "DescribeConfigs"),
    (11, "AlterConfigs"),
    (12, "IdempotentWrite"),
];

/// What a user may need to do, with its number in the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[allow(missing_docs, reason = "these are Kafka's names")]
pub enum Operation {
    Read = 3,
    Write,
    Create,
    Delete,
    Alter,
    Describe,
    ClusterAction,
    DescribeConfigs,
    AlterConfigs,
}

impl Operation {
    /// The name of the operation in Kafka's tools.
    pub fn name(self) -> &'static str {
        operation_name(self as i8)
    }

    /// Whether the operation is among the permitted operations that a broker reports.
    pub fn is_in(self, permitted: i32) -> bool {
        permitted & (1 << self as i32) != 0
    }
}

fn operation_name(operation: i8) -> &'static str {
    OPERATIONS.iter().find(|(number, _)| *number == operation).map_or("an operation", |(_, name)| name)
}

/// What an ACL is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Resource {
    /// A topic.
    Topic,
    /// A consumer group.
    Group,
    /// A transactional id.
    TransactionalId,
    /// The cluster.
    Cluster,
}

impl fmt::Display for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Resource::Topic => "topic",
            Resource::Group => "group",
            Resource::TransactionalId => "transactional id",
            Resource::Cluster => "cluster",
        })
    }
}

/// An ACL of a topic, a group, a transactional id or the cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Acl {
    /// The user, as in `User:app`.
    pub principal: String,
    /// The names that it holds for.
    pub pattern: AclPattern,
    resource: i8,
    operation: i8,
    permission: i8,
    /// The address of the client, or `*`.
    pub host: String,
}

impl Acl {
    /// An ACL that only stores the text of `principal`: it lets a user that does not exist describe `group`.
    pub fn note(group: &str, principal: String) -> Acl {
        let (pattern, host) = (AclPattern { name: group.to_owned(), kind: LITERAL }, EVERYWHERE.to_owned());
        Acl { principal, pattern, resource: GROUP, operation: DESCRIBE, permission: ALLOW, host }
    }

    /// The same ACL for other names.
    #[must_use]
    pub fn narrowed_to(&self, pattern: AclPattern) -> Acl {
        Acl { pattern, ..self.clone() }
    }

    /// An ACL that lets a user do everything with the names of this one.
    #[must_use]
    pub fn opened_to(&self, user: &str) -> Acl {
        let (principal, host) = (format!("User:{user}"), EVERYWHERE.to_owned());
        Acl { principal, host, operation: ALL_OPERATIONS, permission: ALLOW, ..self.clone() }
    }

    /// 16 hexadecimal digits that identify the ACL. They are stored, so they must not change.
    pub fn fingerprint(&self) -> String {
        let Acl { principal, pattern: AclPattern { name, kind }, resource, operation, permission, host } =
            self;
        fingerprint(&format!("{resource} {kind} {operation} {permission} {host} {principal}\n{name}"))
    }

    /// What the ACL is about.
    pub fn resource(&self) -> Resource {
        match self.resource {
            TOPIC => Resource::Topic,
            GROUP => Resource::Group,
            CLUSTER => Resource::Cluster,
            _ => Resource::TransactionalId,
        }
    }

    /// The name of its operation in Kafka's tools.
    pub fn operation_name(&self) -> &'static str {
        operation_name(self.operation)
    }

    /// Whether the ACL holds for this user.
    pub fn is_for(&self, user: &str) -> bool {
        self.is_for_all_users() || self.principal.strip_prefix("User:") == Some(user)
    }

    /// Whether the ACL allows an operation from some host. A right to use a resource includes that to describe it.
    pub fn allows(&self, operation: Operation) -> bool {
        use Operation::{Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write};
        let is = |other: Operation| self.operation == other as i8;
        let is_implied = operation == Describe && [Read, Write, Delete, Alter].into_iter().any(is)
            || operation == DescribeConfigs && is(AlterConfigs);
        !self.denies() && (is(operation) || self.operation == ALL_OPERATIONS || is_implied)
    }

    /// Whether the ACL denies an operation from every host.
    pub fn forbids(&self, operation: Operation) -> bool {
        self.denies()
            && self.host == EVERYWHERE
            && [operation as i8, ALL_OPERATIONS].contains(&self.operation)
    }

    /// Whether the ACL is about a topic.
    pub fn is_of_topic(&self) -> bool {
        self.resource == TOPIC
    }

    /// Whether the ACL takes a right away.
    pub fn denies(&self) -> bool {
        self.permission == DENY
    }

    /// Whether the ACL holds for all users.
    pub(crate) fn is_for_all_users(&self) -> bool {
        self.principal == ALL_USERS
    }

    /// Whether the ACL allows changes of a topic, or denies only those: of its records, settings or existence.
    pub fn is_about_changes(&self) -> bool {
        let reads = [READ, DESCRIBE, DESCRIBE_CONFIGS].contains(&self.operation);
        let denies_all = self.denies() && self.operation == ALL_OPERATIONS;
        self.is_of_topic() && !reads && !denies_all
    }

    /// Whether the other ACL adds nothing to this one.
    pub fn includes(&self, other: &Acl) -> bool {
        (self.resource, self.permission) == (other.resource, other.permission)
            && (self.principal == other.principal || self.is_for_all_users())
            && (self.host == other.host || self.host == EVERYWHERE)
            && (self.operation == other.operation || self.operation == ALL_OPERATIONS)
            && self.pattern.covers(&other.pattern)
    }

    /// Whether the ACL is about every topic or group that the other one is about.
    pub fn covers(&self, other: &Acl) -> bool {
        self.resource == other.resource && self.pattern.covers(&other.pattern)
    }

    /// Whether this deny ACL takes away a part of what the other ACL allows.
    pub(crate) fn limits(&self, right: &Acl) -> bool {
        let everything = [self.operation, right.operation].contains(&ALL_OPERATIONS);
        self.resource == right.resource
            && self.pattern.meets(&right.pattern)
            && (everything || self.operation == right.operation)
            && (self.principal == right.principal || self.is_for_all_users() || right.is_for_all_users())
    }
}

impl fmt::Display for Acl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let no = if self.denies() { "no " } else { "" };
        write!(
            f,
            "{no}{} on {} {} for {}",
            self.operation_name(),
            self.resource(),
            self.pattern,
            self.principal
        )?;
        if self.host == EVERYWHERE { Ok(()) } else { write!(f, " from {}", self.host) }
    }
}

/// Reads all ACLs of these resources. None if the cluster has no authorizer.
///
/// # Errors
/// A failed connection or request; a missing right, which the error names.
pub fn acls<'a>(
    cluster: &'a Cluster,
    side: &'a str,
) -> BoxFuture<'a, Result<Option<BTreeSet<Acl>>, LinkError>> {
    Box::pin(async move {
        let answer = cluster.any().await?.call(&all_of(ANY_RESOURCE, ANY_OPERATION), WITHIN).await?;
        if ResponseError::try_from_code(answer.error_code) == Some(ResponseError::SecurityDisabled) {
            return Ok(None);
        }
        let doing = format!("reading ACLs {side}");
        LinkError::check_right(answer.error_code, doing, "Describe on cluster kafka-cluster")?;
        let mut found = BTreeSet::new();
        for of in answer
            .resources
            .into_iter()
            .filter(|of| [TOPIC, GROUP, CLUSTER, TRANSACTIONAL_ID].contains(&of.resource_type))
        {
            let pattern = AclPattern { name: of.resource_name.to_string(), kind: of.pattern_type };
            found.extend(of.acls.into_iter().map(|acl| Acl {
                principal: acl.principal.to_string(),
                pattern: pattern.clone(),
                resource: of.resource_type,
                operation: acl.operation,
                permission: acl.permission_type,
                host: acl.host.to_string(),
            }));
        }
        Ok(Some(found))
    })
}

/// Deletes exactly these ACLs.
///
/// # Errors
/// A failed connection or request; a missing right, which the error names.
pub fn delete_acls<'a>(cluster: &'a Cluster, acls: &'a [&'a Acl]) -> BoxFuture<'a, Result<(), LinkError>> {
    Box::pin(async move {
        if acls.is_empty() {
            return Ok(());
        }
        let filters = acls.iter().map(|acl| {
            DeleteAclsFilter::default()
                .with_resource_type_filter(acl.resource)
                .with_resource_name_filter(Some(text(&acl.pattern.name)))
                .with_pattern_type_filter(acl.pattern.kind)
                .with_principal_filter(Some(text(&acl.principal)))
                .with_host_filter(Some(text(&acl.host)))
                .with_operation(acl.operation)
                .with_permission_type(acl.permission)
        });
        let request = DeleteAclsRequest::default().with_filters(filters.collect());
        let answer = cluster.controller().await?.call(&request, WITHIN).await?;
        answer.filter_results.iter().zip(acls).try_for_each(|(result, acl)| {
            let doing = format!("deleting the ACL \"{acl}\" on the standby");
            LinkError::check_right(result.error_code, doing, "Alter on cluster kafka-cluster")
        })
    })
}

/// Creates ACLs.
///
/// # Errors
/// A failed connection or request; a missing right, which the error names.
pub fn create_acls<'a>(cluster: &'a Cluster, acls: &'a [&'a Acl]) -> BoxFuture<'a, Result<(), LinkError>> {
    Box::pin(async move {
        if acls.is_empty() {
            return Ok(());
        }
        let creations = acls.iter().map(|acl| {
            AclCreation::default()
                .with_resource_type(acl.resource)
                .with_resource_name(text(&acl.pattern.name))
                .with_resource_pattern_type(acl.pattern.kind)
                .with_principal(text(&acl.principal))
                .with_host(text(&acl.host))
                .with_operation(acl.operation)
                .with_permission_type(acl.permission)
        });
        let request = CreateAclsRequest::default().with_creations(creations.collect());
        let answer = cluster.controller().await?.call(&request, WITHIN).await?;
        answer.results.iter().zip(acls).try_for_each(|(result, acl)| {
            let doing = format!("creating the ACL \"{acl}\" on the standby");
            LinkError::check_right(result.error_code, doing, "Alter on cluster kafka-cluster")
        })
    })
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// An ACL from words like those that it is shown with: "no Write on topic clicks-* for User:app".
    pub(crate) fn acl(words: &str) -> Acl {
        let (permission, rest) = words.strip_prefix("no ").map_or((ALLOW, words), |rest| (DENY, rest));
        let words: Vec<&str> = rest.split(' ').collect();
        let name = words[3].strip_suffix('*').filter(|name| !name.is_empty());
        let operation = OPERATIONS.iter().find(|(_, name)| *name == words[0]);
        Acl {
            principal: words[5].to_owned(),
            pattern: AclPattern {
                name: name.unwrap_or(words[3]).to_owned(),
                kind: if name.is_some() { 4 } else { 3 },
            },
            resource: if words[2] == "topic" { TOPIC } else { GROUP },
            operation: operation.map_or(0, |(number, _)| *number),
            permission,
            host: words.get(7).unwrap_or(&EVERYWHERE).to_string(),
        }
    }

    #[test]
    fn a_broader_acl_includes_a_narrower_one() {
        for (broad, narrow, included) in [
            ("Read on topic orders for User:a", "Read on topic orders for User:a", true),
            ("All on topic * for User:*", "Write on topic clicks-* for User:a from 10.0.0.1", true),
            ("Read on topic clicks-* for User:a", "Read on topic clicks-eu for User:a", true),
            ("Read on topic clicks-* for User:a", "Read on topic click* for User:a", false),
            ("Read on topic orders for User:a", "Read on topic * for User:a", false),
            ("Read on topic orders for User:a", "Write on topic orders for User:a", false),
            ("Read on topic orders for User:a", "Read on group orders for User:a", false),
            ("no Read on topic orders for User:a", "Read on topic orders for User:a", false),
        ] {
            let (broad, narrow) = (acl(broad), acl(narrow));
            assert_eq!(broad.includes(&narrow), included, "{broad} / {narrow}");
        }
    }

    #[test]
    fn a_right_includes_describing_and_a_denial_does_not() {
        let (right, denial) = (acl("Write on topic a for User:*"), acl("no Write on topic a for User:b"));
        assert!(right.allows(Operation::Describe) && !right.allows(Operation::Read) && right.is_for("c"));
        assert!(denial.forbids(Operation::Write) && !denial.forbids(Operation::Describe));
        assert!(!denial.allows(Operation::Write) && !denial.is_for("c"));
    }

    #[test]
    fn only_reading_changes_nothing() {
        assert!(acl("All on topic orders for User:a").is_about_changes());
        assert!(acl("no Write on topic orders for User:a").is_about_changes());
        for other in ["Read on topic orders", "no All on topic orders", "All on group billing"] {
            assert!(!acl(&format!("{other} for User:a")).is_about_changes(), "{other}");
        }
    }

    #[test]
    fn a_denial_limits_the_rights_of_the_same_user_to_the_same_operation() {
        let denial = acl("no Write on topic clicks-* for User:a");
        for (right, limited) in [
            ("All on topic clicks-eu for User:a", true),
            ("Write on topic * for User:*", true),
            ("Read on topic clicks-eu for User:a", false),
            ("Write on topic clicks-eu for User:b", false),
        ] {
            assert_eq!(denial.limits(&acl(right)), limited, "{right}");
        }
    }
}
