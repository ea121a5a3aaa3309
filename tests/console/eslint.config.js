import js from '@eslint/js';
import globals from 'globals';

// A string must never become markup (U5).
const sinks = ['innerHTML', 'outerHTML', 'insertAdjacentHTML', 'srcdoc'];

export default [
  js.configs.recommended,
  {
    files: ['crates/**'],
    languageOptions: { globals: globals.browser },
    rules: { 'no-restricted-properties': ['error', ...sinks.map((property) => ({ property }))] },
  },
  {
    files: ['tests/**', 'benches/**'],
    languageOptions: { globals: { ...globals.node, ...globals.browser } },
  },
];
