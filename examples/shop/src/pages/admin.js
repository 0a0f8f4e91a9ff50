// The admin page. Its key follows the `#` of its address, so that no server logs it.

import { byId, euros, html, keepFresh, orderList, request } from "./common.js";

const read = (path) => request(location.hash.slice(1), "GET", `admin/${path}`);
const refreshOrders = orderList((query) => read(`orders${query}`));

function line([day, title, tickets, cents]) {
  const number = (text) => html("td", { className: "number" }, text);
  return html("tr", {}, html("td", {}, day), html("td", {}, title), number(tickets), number(euros(cents)));
}

keepFresh(1, async () => {
  const rows = await read("revenue");
  const sum = (column) => rows.reduce((sum, row) => sum + row[column], 0);
  byId("revenue").replaceChildren(...[...rows, ["Total", "", sum(2), sum(3)]].map(line));
  await refreshOrders();
});
