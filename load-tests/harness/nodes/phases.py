"""What happens to the cluster. Each phase leaves it healthy, and returns what it measured."""
import time
from collections.abc import Callable

from harness.incidents.node import Json
from harness.nodes.cluster import Cluster, wait_for
from harness.nodes.judge import Judge, query
from harness.nodes.release import URL

BACKEND_NODE, VICTIM, ADDED, SPARE = 'node-2', 'node-3', 'node-4', 'node-5'
SCRAPE_SECONDS = 30
# The longest period of the heartbeat.
BEAT_SECONDS = 60


def settle(cluster: Cluster, judge: Judge) -> None:
    """Requires agreement about a cluster in which every node is scraped, and nothing is down."""
    count = len(cluster.nodes())
    jobs = [f'count(up{{job="{job}"}}) == {count * each}' for job, each in {'node-exporter': 1, 'kubelet': 3, 'shop/cache': 1}.items()]
    judge.agree(*jobs, 'min(up) == 1', 'absent(ALERTS{alertname=~"TargetDown|InstanceDown|KubeNodeNotReady|TooFewWorkers"})', 'ALERTS{alertstate="firing"}')


def steady(cluster: Cluster, judge: Judge) -> Json:
    if len(set(cluster.wait_for_agents().values())) < 2:
        judge.fail('the cluster agents are on one node')
    settle(cluster, judge)
    return {}


def add(cluster: Cluster, judge: Judge) -> Json:
    cluster.power('start', ADDED)
    settle(cluster, judge)
    return {}


def drain(cluster: Cluster, judge: Judge) -> Json:
    """Removes the leading cluster agent's node as an autoscaler does."""
    if ADDED not in cluster.nodes():
        add(cluster, judge)
    cluster.lead_from(ADDED)
    cluster.kubectl('taint', 'node', ADDED, 'ToBeDeletedByClusterAutoscaler=1:NoSchedule')
    cluster.follow('Drain a node', ADDED)
    cluster.power('kill', ADDED)
    cluster.kubectl('delete', 'node', ADDED)
    settle(cluster, judge)
    return {}


def rollout(cluster: Cluster, judge: Judge) -> Json:
    for action in 'restart', 'status':
        cluster.kubectl('rollout', action, '--namespace=sextant', 'daemonset/sextant-node-agent', 'deployment/sextant-cluster-agent')
    settle(cluster, judge)
    return {}


def restart(cluster: Cluster, judge: Judge) -> Json:
    cluster.kubectl('delete', '--namespace=sextant', 'pod', 'sextant-single-0')
    wait_for('the backend', lambda: cluster.ready_pods('single'))
    settle(cluster, judge)
    return {}


def notice_loss(judge: Judge, node: str, since: float) -> Json:
    """Requires the diagnosis, the page and Prometheus' alerts about a node that is lost."""
    figures: Json = {'lost': node}
    if judge.eventually(lambda: judge.diagnosed(node)):
        figures['diagnosis_seconds'] = round(time.time() - since)
    if judge.eventually(lambda: [] if judge.pages(since) else [f'no page about {node}']):
        figures['page_seconds'] = round(judge.pages(since)[0]['time'] - since)
    judge.fail(*judge.outliving())
    judge.agree(*(f'ALERTS{{alertname="{name}", alertstate="firing", node="{node}"}}' for name in ('KubeNodeNotReady', 'InstanceDown')))
    return figures


def cut(cluster: Cluster, judge: Judge) -> Json:
    """The node has the leading cluster agent, which then reaches none of its targets on other nodes."""
    cluster.lead_from(VICTIM)
    settle(cluster, judge)
    since = time.time()
    cluster.power('cut', VICTIM)
    figures = notice_loss(judge, VICTIM, since)
    cluster.power('mend', VICTIM)
    seconds = round(time.time() - since)
    # The node's agent went on scraping its pods. The window may miss one scrape at each end.
    buffered = f'count_over_time(shop_workers{{node="{VICTIM}"}}[{seconds}s] @ {time.time():.0f}) >= {seconds // SCRAPE_SECONDS - 1}'
    judge.eventually(lambda: [] if query(URL, buffered) else [f'the buffer of {VICTIM} has not arrived: {buffered}'])
    settle(cluster, judge)
    return figures


def kill(cluster: Cluster, judge: Judge) -> Json:
    """The node has the cluster agent that watches the objects."""
    cluster.lead_from(VICTIM)
    settle(cluster, judge)
    since = time.time()
    cluster.power('kill', VICTIM)
    figures = notice_loss(judge, VICTIM, since)
    cluster.power('start', VICTIM)
    settle(cluster, judge)
    return figures


def backend(cluster: Cluster, judge: Judge) -> Json:
    """The backend's node dies. Its user learns that from the heartbeat, and moves it as the manual says."""
    def beats_after(start: float) -> list[float]:
        return [beat for beat in judge.inbox.beats if beat > start]

    start = time.time()
    judge.eventually(lambda: [] if beats_after(start) else ['no heartbeat'])
    cluster.power('kill', BACKEND_NODE)
    killed = time.time()
    cluster.power('start', SPARE)
    time.sleep(max(0, killed + 2 * BEAT_SECONDS - time.time()))
    if beats_after(killed):
        judge.fail('the heartbeat outlives the backend')
    since = time.time()
    cluster.follow('Move the single process off a dead node', BACKEND_NODE)
    wait_for('the backend', lambda: list(cluster.ready_pods('single').values()) == [SPARE])
    figures = {'moved_seconds': round(time.time() - since)} | notice_loss(judge, BACKEND_NODE, since)
    judge.eventually(lambda: [] if beats_after(since) else ['the heartbeat does not resume'])
    cluster.kubectl('delete', 'node', BACKEND_NODE)
    settle(cluster, judge)
    return figures


# A late page of a harmless phase fails the next one.
PHASES: dict[str, Callable[[Cluster, Judge], Json]] = {phase.__name__: phase for phase in (steady, add, drain, rollout, restart, cut, kill, backend)}
