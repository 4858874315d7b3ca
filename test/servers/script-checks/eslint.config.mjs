import js from "@eslint/js";

// TypeScript finds undefined names, and knows those of the browser.
export default [js.configs.recommended, { languageOptions: { sourceType: "script" }, rules: { "no-undef": "off" } }];
