import { readFileSync } from 'node:fs';
import { defineConfig, type Plugin } from 'vite';

/** CodeMirror adds a `style` element, which the CSP forbids. This enables its other way: a constructed style sheet. */
const constructedStyles: Plugin = {
  name: 'constructed-styles',
  transform: {
    filter: { id: /style-mod\.js$/ },
    handler(code) {
      const condition = '!root.head && root.adoptedStyleSheets';
      if (!code.includes(condition)) this.error('style-mod has changed; check how it adds its styles');
      return code.replace(condition, 'root.adoptedStyleSheets');
    },
  },
};

/** Vite collects the licences of scripts only. */
const fontLicence: Plugin = {
  name: 'font-licence',
  generateBundle() {
    const source = readFileSync(new URL('node_modules/@fontsource-variable/inter/LICENSE', import.meta.url));
    this.emitFile({ type: 'asset', fileName: 'assets/licenses-inter.txt', source });
  },
};

/** Libraries have chunks of their own, so a change to a view does not rewrite them. The first match counts. */
const LIBRARIES = {
  react: 'react|react-dom|scheduler',
  uplot: 'uplot',
  virtual: '@tanstack',
  codemirror:
    '@codemirror/(autocomplete|commands|language|lint|state|view)|@lezer/(common|highlight|lr)|@marijn|crelt|style-mod|w3c-keyname',
  merge: '@codemirror/merge',
  promql: '@prometheus-io|lru-cache',
  logql: '@grafana/lezer-logql',
  traceql: '@grafana/lezer-traceql',
  sql: '@codemirror/lang-sql',
  'lang-yaml': '@codemirror/lang-yaml|@lezer/yaml',
  dagre: '@dagrejs',
  marked: 'marked',
  yaml: 'yaml',
  diff: 'diff',
};

export default defineConfig({
  base: './',
  cacheDir: '.cache/vite',
  plugins: [constructedStyles, fontLicence],
  build: {
    assetsInlineLimit: 0,
    // After a change of path, Vite would not recognise the page's relative link, and add the base styles again, last.
    cssCodeSplit: false,
    reportCompressedSize: false,
    modulePreload: { polyfill: false },
    license: { fileName: 'assets/licenses.txt' },
    rolldownOptions: {
      output: {
        // The files are committed, so their names have no hashes. Browsers revalidate them by ETag.
        entryFileNames: 'assets/main.js',
        chunkFileNames: ({ name, facadeModuleId }) =>
          `assets/${facadeModuleId?.includes('/src/editor/') ? 'editor-' : ''}${name.toLowerCase()}.js`,
        assetFileNames: ({ names }) => `assets/${names[0]?.toLowerCase()}`,
        codeSplitting: {
          groups: Object.entries(LIBRARIES).map(([name, packages]) => ({
            name: `lib-${name}`,
            test: new RegExp(`node_modules/(${packages})/`),
          })),
        },
      },
    },
  },
});
