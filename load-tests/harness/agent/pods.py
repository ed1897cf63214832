"""Creates pod objects on a real API server. No scheduler takes them, so they never run."""
import concurrent.futures
import json
import urllib.request


def pod(n: int) -> dict[str, object]:
    app = f'app-{n // 10}'
    container = {
        'name': 'app', 'image': f'registry.example/shop/{app}:1.{n % 7}.0', 'args': ['--listen=:8080', '--config=/etc/app/app.yaml'],
        'ports': [{'name': 'http', 'containerPort': 8080}], 'env': [{'name': f'SETTING_{i}', 'value': f'value-{i}-of-{app}'} for i in range(10)],
        'resources': {'requests': {'cpu': '100m', 'memory': '128Mi'}, 'limits': {'memory': '256Mi'}},
        'readinessProbe': {'httpGet': {'path': '/ready', 'port': 'http'}}, 'volumeMounts': [{'name': 'config', 'mountPath': '/etc/app'}],
    }
    return {
        'apiVersion': 'v1', 'kind': 'Pod',
        'metadata': {'name': f'{app}-{n}', 'labels': {'app.kubernetes.io/name': app, 'app.kubernetes.io/part-of': 'shop', 'team': f'team-{n % 9}'}},
        'spec': {'schedulerName': 'nobody', 'containers': [container], 'volumes': [{'name': 'config', 'configMap': {'name': app}}]},
    }


def is_reachable(api: str) -> bool:
    try:
        urllib.request.urlopen(f'{api}/readyz', timeout=10).close()
    except OSError:
        return False
    return True


def create(api: str, numbers: range) -> None:
    def post(n: int) -> None:
        request = urllib.request.Request(f'{api}/api/v1/namespaces/default/pods', json.dumps(pod(n)).encode(), {'Content-Type': 'application/json'})
        urllib.request.urlopen(request, timeout=120).close()

    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        list(pool.map(post, numbers))
