"""TLS and tokens, through nginx."""

from checks import PATIENCE_MS, all_of, is_error, require, same, until
from gateway import Gateway, make_authority
from member import Member
from records import numbered, record, values

from .registry import scenario


def tokens(case, *kinds, right="write"):
    """Each language has its own token of each kind, whose owner has the same name."""
    return {f"{kind}-{language}": f"{kind}-{language}:{right}" for kind in kinds for language in case.run.drivers}


async def gateway(case, known, authority="trusted", host="localhost", mutual=False):
    """One nginx for all languages."""

    async def start():
        signer = await case.run.once(("authority", authority), lambda: make_authority(case.run.path(authority)))
        nginx = Gateway(case.run.path("nginx"), signer)
        case.party.cleanup.push_async_callback(nginx.close)
        return await nginx.start(case.cluster, known, host, mutual)

    return await case.party.once((authority, host), start)


class TokenFile:
    def __init__(self, case, kind):
        self.path, self.language = case.run.path("token"), case.language
        self.write(kind)

    def write(self, kind):
        draft = self.path.with_suffix(".new")
        draft.write_text(f"{kind}-{self.language}\n")
        draft.replace(self.path)


def credentials(nginx, token):
    return {"ca_file": str(nginx.authority), "token_file": str(token.path)}


async def connect(case, nginx, token, **options):
    return await case.driver([nginx.address], **credentials(nginx, token), **options)


class Streams:
    """A producer, a reader and a member of one topic."""

    async def open(self, driver, topic):
        self.driver, self.count = driver, 0
        self.producer = await driver.open("producer", topic)
        self.reader, self.member = await driver.open("reader", topic, follow=True), Member(driver, topic, "log")
        return self

    async def carry_records(self):
        texts, self.count = numbered(self.count, self.count + 3), self.count + 3
        await self.driver.deliver(self.producer, [record(text) for text in texts])
        same("records of the reader", values((await self.driver.read(self.reader, 3))["records"]), texts)
        await self.member.until_jobs(self.count)
        same("records of the member", self.member.values, numbered(0, self.count))

    async def close(self):
        await all_of(self.member.close(), *(self.driver.call("close", name=name) for name in (self.producer, self.reader)))


async def refuse_impostors(case, topic, known, options):
    """These would serve a client that does not check the CA, or the name."""
    impostors = [await gateway(case, known, authority="unknown"), await gateway(case, known, host="elsewhere.example")]
    proxy = await case.proxy([it.port for it in impostors])
    servers = [f"localhost:{port}" for port in proxy.ports]
    # A new driver on a busy machine may need more time than this to try both.
    for timeout_ms in (3000, 12_000, 48_000):
        driver = await case.driver(None)
        # A client may connect at once, or with its first call.
        error = await driver.error("connect", servers=servers, timeout_ms=timeout_ms, **options)
        error = error or await driver.error("get_topic", topic=topic)
        require(error, "the client trusts a certificate of an unknown CA, or of another name")
        if len(tried := {link.target for link in proxy.links if link.requests}) == len(impostors):
            break
    require(len(tried) == len(impostors), f"the client has not tried both impostors: {error}")
    lines = [line for it in impostors for line in (it.directory / "access.log").read_text().splitlines()]
    same("calls that gave an impostor the token", [line for line in lines if f" good-{case.language}:" in line], [])


@scenario()
async def tls(case):
    """The two scenarios below show TLS without a client certificate."""
    known, token, topic = tokens(case, "good"), TokenFile(case, "good"), await case.topic()
    nginx = await gateway(case, known, mutual=True)
    streams = await Streams().open(await connect(case, nginx, token, **nginx.certificate), topic)
    await streams.carry_records()
    await streams.close()
    same("records in the log", values(await case.cluster.consume(topic)), numbered(0, 3))

    driver, options = await case.driver(None), credentials(nginx, token)
    error = await driver.error("connect", servers=[nginx.address], timeout_ms=PATIENCE_MS, **options)
    error = error or await driver.error("get_topic", topic=topic)
    is_error("a client without a certificate", error, code="UNAUTHENTICATED", retryable=False)
    require("client certificate is missing" in error["message"], f"the error does not tell why nginx has refused: {error}")
    await refuse_impostors(case, topic, known, options)


@scenario(slow=True)
async def token_expiry_and_renewal(case):
    token, topic = TokenFile(case, "old"), await case.topic()
    nginx = await gateway(case, tokens(case, "old", "new"))
    driver = await connect(case, nginx, token)
    streams = await Streams().open(driver, topic)
    await streams.carry_records()

    # The reload ends all streams, and only the new token opens them again.
    token.write("new")
    await case.together(lambda: nginx.reload(tokens(case, "new")))
    await streams.carry_records()
    await streams.close()
    same("records in the log", values(await case.cluster.consume(topic)), numbered(0, 6))
    for method in ("ProduceStream", "Consume", "Subscribe"):
        for owner in (f"{kind}-{case.language}:write" for kind in ("old", "new")):
            await until(f"nginx has logged a {method} of {owner}", lambda owner=owner, method=method: nginx.calls(owner, method))

    # No error makes the client read the file now: the token that it has is still good.
    token.write("old")
    error = await until("the client reads the token file again", lambda: driver.error("get_topic", topic=topic))
    is_error("a call with an expired token", error, code="UNAUTHENTICATED", retryable=False)
    # The client has just read the expired token, so only UNAUTHENTICATED makes it look again.
    token.write("new")
    await driver.call("get_topic", topic=topic)
    token.write("old")
    await until("the client reads the token file again", lambda: driver.error("get_topic", topic=topic))
    token.write("new")
    same("records of a stream that opens just after the renewal", values(await driver.records(topic)), numbered(0, 6))


@scenario()
async def permission_denied(case):
    topic, owner = await case.topic(), f"guest-{case.language}:read"
    nginx = await gateway(case, tokens(case, "guest", right="read"))
    driver = await connect(case, nginx, TokenFile(case, "guest"))
    await case.cluster.produce(topic, ["public"])
    denied = {"code": "PERMISSION_DENIED", "retryable": False}
    is_error("delete_topic", await driver.error("delete_topic", topic=topic), **denied)
    is_error("a member", await Member(driver, topic, "log").request.error(), **denied)
    error = await driver.error("producer", name="producer", topic=topic)
    error = error or (await (await driver.send("producer", [record("forbidden")])).ok())["results"][0].get("error")
    is_error("a producer", error, **denied)
    same("records of a reader, which is allowed", values(await driver.records(topic)), ["public"])
    for method in ("DeleteTopic", "Subscribe", "ProduceStream"):
        attempts = await until(f"nginx has logged {method}", lambda method=method: nginx.calls(owner, method))
        same(f"attempts of {method}", attempts, ["denied"])
