import { connect, type Socket, type Status } from "flock-actix-client";
import { useEffect, useState } from "react";
import type { RoomTypes } from "./bindings/RoomTypes";

export function useRoom(id: number) {
  const [socket, setSocket] = useState<Socket<RoomTypes>>();
  const [status, setStatus] = useState<Status>("connecting");
  const [title, setTitle] = useState("");
  const [lines, setLines] = useState<RoomTypes["item"][]>([]);
  useEffect(() => {
    const socket = connect<RoomTypes>(`/rooms/${id}`, {
      onStatus: setStatus,
      onSnapshot: setTitle,
      onEvent: setTitle,
      onItem: (line) => setLines((lines) => [...lines, line]),
      onTrimmed: () => setLines([]),
    });
    setSocket(socket);
    setStatus(socket.status);
    setTitle("");
    setLines([]);
    return () => socket.close();
  }, [id]);
  return { socket, status, title, lines };
}
