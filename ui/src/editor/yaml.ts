export { yaml as default } from '@codemirror/lang-yaml';
