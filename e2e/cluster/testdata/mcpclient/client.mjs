// client.mjs PROGRAM CALLS: calls tools of "PROGRAM mcp" with the official client, and prints the tools and the results as JSON.
import { Client } from "@modelcontextprotocol/sdk/client/index.js";
import { StdioClientTransport } from "@modelcontextprotocol/sdk/client/stdio.js";

const [command, calls] = process.argv.slice(2);
const client = new Client({ name: "test", version: "1" });
client.onerror = (error) => {
  console.error(error); // e.g. output that is not a protocol message
  process.exitCode = 1;
};
await client.connect(new StdioClientTransport({ command, args: ["mcp"], env: process.env }));
const { tools } = await client.listTools();
const results = [];
for (const call of JSON.parse(calls)) {
  const result = await client.callTool(call);
  results.push({ failed: result.isError === true, text: result.content[0].text });
}
await client.close();
console.log(JSON.stringify({ tools: tools.map((tool) => tool.name).sort(), results }));
