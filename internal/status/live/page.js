// Each event is the new content of the page. The browser reconnects by itself.
const events = new EventSource("status/events");
const lost = document.getElementById("connection");
events.onmessage = (e) => {
  document.getElementById("cluster").innerHTML = e.data;
  lost.hidden = true;
};
events.onerror = () => { lost.hidden = false; };
