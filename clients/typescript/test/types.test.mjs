/** Compares the declared types of responses with the node's OpenAPI document. */

import assert from 'node:assert/strict';
import { dirname } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';

import { Client } from 'bosingak';
import ts from 'typescript';

import { read } from '../dist/responses.js';
import { cluster } from './support.mjs';

const OPTIONS = { strict: true, target: ts.ScriptTarget.ES2022, lib: ['lib.es2022.d.ts'], types: ['node'] };
const SCHEMA_OF = {
  Debounced: 'DebounceResponse',
  Delivery: 'Delivery',
  HistoryGap: 'HistoryGap',
  Series: 'Series',
  Transacted: 'TransactResponse',
  Trigger: 'Trigger',
};

test('each field of a response type is in the document, and is converted to its declared type', async (t) => {
  const node = await cluster();
  t.after(node.stop);
  const { schemas } = (await new Client({ addresses: node.address }).call('GET', '/openapi.json')).components;
  const entry = fileURLToPath(new URL('../dist/index.d.ts', import.meta.url));
  const program = ts.createProgram([entry], OPTIONS);
  for (const file of program.getSourceFiles().filter(({ fileName }) => fileName.startsWith(dirname(entry)))) {
    assert.deepEqual(program.getSemanticDiagnostics(file).map(({ messageText }) => messageText), [], file.fileName);
  }
  const checker = program.getTypeChecker();
  const compared = new Set();

  function compare(path, declared, schema) {
    const reference = schema.$ref ?? schema.allOf?.[0].$ref;
    if (reference) return compare(path, declared, schemas[reference.split('/').at(-1)]);
    const [type, name] = [declared.getNonNullableType(), path.split('.').at(-1)];
    const text = checker.typeToString(type);
    compared.add(path);
    if (schema.enum) {
      const values = schema.enum.flatMap((value) => Object.values(read({ [name]: value })));
      assert.deepEqual(type.types?.map(({ value }) => value).sort(), values.sort(), path);
    } else if (schema.type === 'array') {
      compare(path, checker.getTypeArguments(type)[0], schema.items);
    } else if (schema.properties) {
      for (const field of type.getProperties()) {
        const fieldType = checker.getTypeOfSymbol(field);
        const isLocal = fieldType.getCallSignatures().length > 0 || /^(__@|#|signal$)/.test(field.name);
        if (isLocal) continue;
        assert.ok(schema.properties[field.name], `${path}.${field.name} is not in the document`);
        compare(`${path}.${field.name}`, fieldType, schema.properties[field.name]);
      }
    } else if (schema.type === 'string') {
      const sample = read({ [name]: '2030-01-01T00:00:00Z' })[name];
      const converted = sample instanceof Date ? 'Date' : sample instanceof Uint8Array ? 'Uint8Array' : 'string';
      const plain = name === 'payload' || name === 'output' ? 'Uint8Array' : 'string';
      const documented = schema.format === 'date-time' ? 'Date' : plain;
      assert.deepEqual([text.replace(/<.*/, ''), converted], [documented, documented], path);
    } else {
      assert.match(text, { integer: /^number$/, boolean: /^boolean$/, object: /Record<string/ }[schema.type], path);
    }
  }

  const exported = checker.getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(entry)));
  for (const [name, schema] of Object.entries(SCHEMA_OF)) {
    const symbol = exported.find((one) => one.name === name);
    assert.ok(schemas[schema], schema);
    compare(name, checker.getDeclaredTypeOfSymbol(symbol), schemas[schema]);
  }
  assert.ok(compared.has('Transacted.results.schedule.receipt.token.epoch'));
});
