// The configuration of ESLint. Its patterns are relative to the root of the repository.

import { readdirSync, readFileSync } from 'node:fs';

import js from '@eslint/js';
import globals from 'globals';

const PAGE = 'crates/tools/report/page';

/**
 * Returns the top-level names of the report's script, whose files share one scope.
 * @returns {Record<string, 'readonly'>}
 */
function pageGlobals() {
  const files = readdirSync(PAGE).filter((name) => name.endsWith('.js'));
  const script = files.map((name) => readFileSync(`${PAGE}/${name}`, 'utf8')).join('\n');
  const declarations = script.matchAll(/^(?:async )?(?:function\*?|class|const|let) (\w+)/gm);
  return Object.fromEntries([...declarations].map(([, name]) => [name, 'readonly']));
}

export default [
  js.configs.recommended,
  { ignores: [`${PAGE}/**`], languageOptions: { globals: globals.node } },
  {
    files: [`${PAGE}/**`],
    languageOptions: { sourceType: 'script', globals: { ...globals.browser, ...pageGlobals() } },
    rules: {
      'no-redeclare': ['error', { builtinGlobals: false }],
      'no-unused-vars': ['error', { vars: 'local' }],
    },
  },
  {
    // These tests send functions to the browser, where the report defines `squall`.
    files: ['crates/tools/report/tests/pages/**'],
    languageOptions: { globals: { ...globals.browser, squall: 'readonly' } },
  },
];
