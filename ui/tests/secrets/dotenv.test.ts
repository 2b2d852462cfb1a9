import { expect, test } from "vitest";
import { parseDotenv, renderDotenv, toVariableNames } from "../../src/secrets/dotenv";
import vectors from "./dotenv-vectors.json?raw";

// The CLI's tests use the same vectors, and compare them with Compose's parser.
const { valid, ambiguous, rendered, unsafe, evaluated, safe, fragments } = JSON.parse(vectors) as {
  valid: { name: string; text: string; variables: Record<string, string>; warned?: string }[];
  ambiguous: { name: string; text: string; lines: number[]; reason: string }[];
  rendered: { value: string; text: string }[];
  unsafe: [string, string][];
  evaluated: [string, string][];
  safe: [string, string][];
  fragments: string[];
};

test.each(valid)("reads $name", ({ text, variables, warned }) => {
  const warnings: string[] = [];
  expect(parseDotenv(text, (warning) => warnings.push(warning))).toEqual(new Map(Object.entries(variables)));
  expect(warnings).toEqual(warned ? [expect.stringContaining(`value of ${warned}.`)] : []);
});

test.each(ambiguous)("reports $name with its line number, and without the value", ({ text, lines, reason }) => {
  expect(() => parseDotenv(text)).toThrow(new RegExp(`^${lines.map((n) => `Line ${n}: .*${reason}.*`).join("\n")}$`));
  expect(() => parseDotenv(text)).not.toThrow("hunter2");
});

test.each(rendered)("writes $text", ({ value, text }) => {
  expect(renderDotenv([["A", value]])).toBe(text);
});

test.each(["", "a b", "A=1\nB", "A\n"])("does not write the name %j", (name) => {
  expect(() => renderDotenv([[name, "1"]])).toThrow("so rename");
});

test.each(unsafe)("does not write %s=%s, which a shell evaluates", (name, value) => {
  expect(() => renderDotenv([[name, value]])).toThrow("could run a command");
});

test.each(evaluated)("writes %s=%s with a warning, unless the file has a command for it", (...variable) => {
  const warnings: string[] = [];
  expect([...parseDotenv(renderDotenv([variable], (warning) => warnings.push(warning)))]).toEqual([variable]);
  expect(warnings).toHaveLength(1);
  expect(() => renderDotenv([["A", "a[$(id)]"], variable])).toThrow("could run a command");
});

test("writes similar variables that are harmless", () => {
  expect([...parseDotenv(renderDotenv(safe))]).toEqual(safe);
});

test("every value survives a round trip", () => {
  let seed = 64;
  const random = (limit: number): number => (seed = (seed * 48271) % 0x7fffffff) % limit;
  const randomValue = (): string =>
    Array.from({ length: random(9) }, () => fragments[random(fragments.length)]).join("");
  for (let round = 0; round < 2000; round++) {
    const variables = ["A", "export", "C"].map((name): [string, string] => [name, randomValue()]);
    expect([...parseDotenv(renderDotenv(variables))]).toEqual(variables);
  }
});

test("names the values that a $ has changed", () => {
  const warnings: string[] = [];
  const text = `A=pa$$word\nB='pa$$word'\nC="pa\\$word"\nD="$A"\nE=5$ # $A\n`;
  parseDotenv(text, undefined, undefined, (warning) => warnings.push(warning));
  expect(warnings).toEqual([expect.stringContaining("replaced in A, D.")]);
});

test("turns keys into variable names, but never into another key", () => {
  expect(toVariableNames(["url 2", "First pet?", "a b", "a_b", "?"])).toEqual([
    "url_2",
    "First_pet",
    "a b",
    "a_b",
    "?",
  ]);
});
