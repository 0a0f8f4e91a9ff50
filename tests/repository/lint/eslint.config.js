// ESLint's recommended rules. `.ci/run` applies them from the root of the repository.

import js from "@eslint/js";
import globals from "globals";

export default [
  { ignores: ["**/target/", "**/uplot/"] },
  js.configs.recommended,
  { languageOptions: { globals: { ...globals.browser, uPlot: "readonly" } } },
];
