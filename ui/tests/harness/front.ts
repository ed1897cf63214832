// A reverse proxy in front of a server. It can strip a path prefix, and serve a local build of the UI.

import { once } from 'node:events';
import { existsSync, readFileSync } from 'node:fs';
import { createServer, request, type ServerResponse } from 'node:http';
import { connect, type AddressInfo } from 'node:net';
import { basename, extname, join } from 'node:path';

const CSP = readFileSync(new URL('../../csp.txt', import.meta.url), 'utf8').trim();
const TYPES: Record<string, string> = {
  '.html': 'text/html',
  '.js': 'text/javascript',
  '.css': 'text/css',
  '.svg': 'image/svg+xml',
};

function serveUi(dist: string, path: string, response: ServerResponse): void {
  const isAsset = path.startsWith('/ui/assets/');
  const file = isAsset ? join(dist, 'assets', basename(path)) : join(dist, 'index.html');
  if (!existsSync(file)) return void response.writeHead(404).end();
  const up = '../'.repeat(path.split('/').length - 2);
  const content = readFileSync(file);
  response.writeHead(200, {
    'Content-Type': TYPES[extname(file)] ?? 'text/plain',
    'Content-Security-Policy': CSP,
  });
  response.end(isAsset ? content : content.toString().replaceAll('"./assets/', `"./${up}ui/assets/`));
}

export async function startFront(
  upstream: string,
  { prefix = '', dist }: { prefix?: string; dist?: string },
): Promise<{ url: string; close: () => void }> {
  const { hostname: host, port } = new URL(upstream);
  const server = createServer((incoming, response) => {
    if (!incoming.url?.startsWith(`${prefix}/`)) return void response.writeHead(404).end();
    const path = incoming.url.slice(prefix.length);
    const [pathname = ''] = path.split('?');
    if (dist && (pathname === '/' || pathname.startsWith('/ui/'))) return serveUi(dist, pathname, response);
    const outgoing = request(
      { host, port, path, method: incoming.method, headers: incoming.headers },
      (reply) => {
        reply
          .on('error', () => response.destroy())
          .pipe(response.writeHead(reply.statusCode ?? 502, reply.rawHeaders));
      },
    );
    incoming.pipe(outgoing.on('error', () => response.destroy()));
    response.on('close', () => response.writableFinished || outgoing.destroy());
  });
  server.on('upgrade', ({ url = '', headers }, socket) => {
    const peer = connect(Number(port), host);
    const lines = Object.entries(headers).map(([name, value]) => `${name}: ${String(value)}\r\n`);
    peer.write(`GET ${url.slice(prefix.length)} HTTP/1.1\r\n${lines.join('')}\r\n`);
    peer.on('error', () => socket.destroy()).pipe(socket);
    socket.on('error', () => peer.destroy()).pipe(peer);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}${prefix}`,
    close: () => server.close().closeAllConnections(),
  };
}
