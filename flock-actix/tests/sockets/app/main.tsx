import { connect, type Socket } from "flock-actix-client";
import { StrictMode, useEffect } from "react";
import { createRoot } from "react-dom/client";
import { createApp, ref } from "vue";
import type { RoomTypes } from "./bindings/RoomTypes";
import { useRoom } from "./useRoom";

let effects = 0;

function Room() {
  const { socket, status, lines } = useRoom(7);
  useEffect(() => void (document.title = `${++effects} effects`), []);
  return (
    <>
      <p id="status">{status}</p>
      <p id="lines">{lines.map((line) => line.text).join(" ")}</p>
      <button onClick={() => socket?.send({ say: { to: null, text: "clicked" } })}>Say</button>
    </>
  );
}

createRoot(document.getElementById("react")!).render(<StrictMode><Room /></StrictMode>);

const title = ref("");
const other = ref(connect<Pick<RoomTypes, "event" | "command">>("/rooms/8", { onEvent: (it) => (title.value = it) }));
createApp(() => title.value).mount("#vue");
other.value.send({ rename: "Renamed through a ref" }).then(() => other.value.close());

export function mistakes(socket: Socket<RoomTypes>) {
  // @ts-expect-error A title is a text.
  socket.send({ rename: 7 });
  // @ts-expect-error A line has no such field.
  connect<RoomTypes>("/rooms/7", { onItem: (line) => line.author });
}
