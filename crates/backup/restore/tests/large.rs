//! Large keys come back in pieces, and unchanged.

use crate::common::{Kind, Recorded, Server, on_each};

const FILL: &str = "for~i=1,60000~do~local~v=string.rep('v',200)..i~redis.call('RPUSH','list',v)redis.call('XADD','stream',i..'-1','f',v)end";
const PENDING: &str = "return~redis.sha1hex(cjson.encode({(function()local~all={}for~_,row~in~ipairs(redis.call('XPENDING','stream',ARGV[1],'-','+',9000))\
                       do~all[#all+1]=row[1]..row[2]..row[4]~end~return~all~end)()}))";

async fn contents(server: &Server) -> String {
    let stream = server.ask("XINFO STREAM stream; XINFO GROUPS stream").await;
    // The layout of a stream in memory depends on how it was built.
    let (head, tail) =
        (stream.split("radix-tree-keys").next().unwrap(), stream.split_once("last-generated-id").unwrap().1);
    let others = format!(
        "DEBUG DIGEST-VALUE list text stream; PEXPIRETIME text; EVAL {PENDING} 0 g; EVAL {PENDING} 0 idle; DBSIZE"
    );
    format!("{head} {tail} {}", server.ask(&others).await)
}

#[tokio::test]
async fn long_large_strings_lists_and_streams_are_copied_in_small_pieces() {
    on_each(&Kind::ALL, async |group| {
        group.primary.run(&format!("EVAL {FILL} 0; SETRANGE text 3000000 end; SETRANGE text 131071 across; EXPIRE text 9000")).await;
        group.base().await;
        let pending = "XGROUP CREATE stream g 0; XGROUP CREATE stream idle $; XGROUP CREATECONSUMER stream idle none; \
                       XREADGROUP GROUP g ann COUNT 1500 STREAMS stream >; XREADGROUP GROUP g bob COUNT 1500 STREAMS stream >; \
                       XACK stream g 1700-1; XCLAIM stream g bob 0 1400-1; XTRIM stream MINID 1200-1; XDEL stream 2000-1 60000-1";
        group.primary.run(pending).await;
        if group.kind == Kind::Redis8 {
            group.primary.run("XCFGSET stream IDMP-DURATION 80000 IDMP-MAXSIZE 500").await;
        }
        group.base().await;
        let recipe = group.latest().await;
        let fed = group.kind.server(&[]).await;
        fed.restore(&recipe, &primacy_backup_restore::IntoOptions::default()).await.unwrap();
        let copied = group.kind.server(&["client-query-buffer-limit 1mb"]).await;
        assert_eq!(copied.restore(&recipe, &group.copying()).await.unwrap(), 3);
        assert_eq!(contents(&copied).await, contents(&fed).await, "{:?}", group.kind);
    })
    .await;
}

#[tokio::test]
async fn long_a_large_stream_keeps_its_producers_and_its_released_entries() {
    let group = Recorded::start(Kind::Redis8).await;
    let fill = "for~i=1,100~do~redis.call('XADD',KEYS[1],i,'a',string.rep('x',100000))end";
    let once = "XADD produced IDMP p1 order-1 * a 1";
    group.primary.run(&format!("EVAL {fill} 1 produced; XCFGSET produced IDMP-DURATION 80000; {once}")).await;
    let release = "XGROUP CREATE released g 0; XREADGROUP GROUP g ann COUNT 2 STREAMS released >; XNACK released g FAIL IDS 1 1-0";
    group.primary.run(&format!("EVAL {fill} 1 released; {release}")).await;
    let copied = group.kind.server(&[]).await;
    copied.restore(&group.latest().await, &group.copying()).await.unwrap();
    let questions = format!("{once}; XLEN produced; XINFO GROUPS released");
    copied.expect(&questions, &group.primary.ask(&questions).await).await;
}
