//! The commands whose answers depend only on what a primary replicates.
//!
//! The flag `readonly` does not say that. Modules set it on writes, `XINFO` and `XPENDING` show times of one server,
//! `PFCOUNT` changes its key, and a script may call any of these.

pub(crate) const STANDBY_COMMANDS: &str = "\
    dbsize dump exists expiretime keys pexpiretime pttl sort_ro ttl type \
    bitcount bitfield_ro bitpos digest get getbit getrange lcs mget strlen substr \
    hexists hexpiretime hget hgetall hkeys hlen hmget hpexpiretime hpttl hrandfield hstrlen httl hvals \
    lindex llen lpos lrange \
    scard sdiff sinter sintercard sismember smembers smismember srandmember sunion \
    zcard zcount zdiff zinter zintercard zlexcount zmscore zrandmember zrange zrangebylex zrangebyscore zrank \
    zrevrange zrevrangebylex zrevrangebyscore zrevrank zscore zunion \
    geodist geohash geopos georadius_ro georadiusbymember_ro geosearch \
    xlen xrange xread xrevrange \
    json.arrindex json.arrlen json.get json.mget json.objkeys json.objlen json.resp json.strlen json.type \
    ft.aggregate ft.dictdump ft.explain ft.get ft.hybrid ft.mget ft.search ft.spellcheck ft.sugget ft.suglen ft.syndump \
    vcard vdim vemb vgetattr vismember vrandmember vrange vsim \
    bf.card bf.exists bf.mexists cf.count cf.exists cf.mexists cms.query \
    ts.get ts.mget ts.mrange ts.mrevrange ts.queryindex ts.range ts.revrange";
