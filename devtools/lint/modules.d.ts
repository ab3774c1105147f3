// The linter does not install the clients that programs import, so tsc treats them as untyped.
declare module '*'
