import js from '@eslint/js';
import globals from 'globals';
import typescript from 'typescript-eslint';

// Users' text must never become markup.
const sinks = ['innerHTML', 'outerHTML', 'insertAdjacentHTML', 'srcdoc'];

export default typescript.config(
  { ignores: ['**/dist'] },
  js.configs.recommended,
  {
    files: ['**/*.ts'],
    extends: [typescript.configs.recommendedTypeChecked],
    languageOptions: { parserOptions: { projectService: true } },
    rules: { 'no-restricted-properties': ['error', ...sinks.map((property) => ({ property }))] },
  },
  { files: ['**/*.js'], languageOptions: { globals: { ...globals.node, ...globals.browser } } },
);
