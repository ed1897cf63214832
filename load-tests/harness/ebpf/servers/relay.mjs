// Usage: node relay.mjs PORT UPSTREAM_PORT
import http from 'node:http';

const [port, upstream] = process.argv.slice(2).map(Number);
const agent = new http.Agent({ keepAlive: true });
const call = (path, done) => http.get({ host: '127.0.0.1', port: upstream, path, agent }, (response) => response.resume().on('end', done));

setInterval(() => call('/timer', () => {}), 50);
http.createServer((request, response) => setTimeout(() => call(request.url, () => response.end()), Math.random() * 20)).listen(port, '127.0.0.1');
