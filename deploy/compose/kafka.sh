#!/bin/sh
# Starts a Kafka cluster of one broker.
set -eu
dir=/var/lib/kafka/data
cat >$dir/server.properties <<END
process.roles=broker,controller
node.id=1
controller.quorum.voters=1@127.0.0.1:9093
controller.listener.names=CONTROLLER
listeners=PLAINTEXT://:9092,CONTROLLER://127.0.0.1:9093
advertised.listeners=PLAINTEXT://$SITE:9092
log.dirs=$dir/log
offsets.topic.replication.factor=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
END
java -cp '/opt/kafka/libs/*' kafka.tools.StorageTool format --ignore-formatted -t "$CLUSTER_ID" -c $dir/server.properties
exec java -Xmx512m -cp '/opt/kafka/libs/*' kafka.Kafka $dir/server.properties
