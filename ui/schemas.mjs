// Writes the types of the API's schemas to src/schemas.d.ts. Only the type checker reads them, so they are not committed.
import { compile } from 'json-schema-to-typescript';
import { readFile, writeFile } from 'node:fs/promises';

const { components } = JSON.parse(await readFile(new URL('../crates/node/src/api/openapi.json', import.meta.url), 'utf8'));
const names = Object.keys(components.schemas);
const properties = Object.fromEntries(names.map((name) => [name, { $ref: `#/components/schemas/${name}` }]));
const types = await compile({ type: 'object', properties, required: names, components }, 'Schemas', { additionalProperties: false });
await writeFile(new URL('src/schemas.d.ts', import.meta.url), types);
